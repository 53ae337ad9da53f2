#!/usr/bin/ruby
# Enqueues jobs with Sidekiq until SIGTERM, then waits for all of them and checks their results through every node. Two
# worker processes run them, each at a different node.
#
# Sidekiq has a gap: a worker may lose the job that it was just taking when its connection broke, as with Redis. The
# program enqueues such a job again and counts it. ruby-redis repeats a call whose connection broke, so a job may be
# enqueued twice. Neither may happen with --quota, which enqueues as many plain jobs as a growing file has bytes.

require 'optparse'
options = ARGV.getopts('', 'addrs:', 'face:plain', 'journal:', 'prefix:', 'quota:', 'calm')
quota = options['quota']
addresses = options['addrs'].split(',')
environment = lambda do |n|
  { 'APPS_ADDRS' => addresses.rotate(n).join(','), 'APPS_FACE' => options['face'],
    'APPS_JOURNAL' => options['journal'], 'APPS_PREFIX' => options['prefix'] }
end
ENV.update(environment.call(0))
require_relative 'sidekiq_jobs'

stopping = 0
trap('TERM') { (stopping += 1) > 1 && exit!(1) }
now = -> { Process.clock_gettime(Process::CLOCK_MONOTONIC) }
troubles = Hash.new(0)
wrong = []

# Calls until there is an answer. A repeated call may take effect twice.
insist = lambda do |what, &call|
  call.call
rescue Redis::BaseError => e
  troubles["#{what}: #{e.class}: #{e.message.gsub(/\d+/, '')}"] += 1
  sleep 0.1
  retry
end

enqueue = lambda do |number|
  insist.call('enqueue') do
    case quota ? 0 : number % 4
    when 1 then Flaky.perform_async(number)
    when 2 then Later.perform_in(2, number, Time.now.to_f + 1)
    else Plain.perform_async(number)
    end
  end
end

done = -> { File.readlines(options['journal']).map { |line| line.split[1].to_i }.tally }
log = "#{options['journal']}.workers"
workers = [1, 2].map do |n|
  command = ['sidekiq', '-r', "#{__dir__}/sidekiq_jobs.rb", '-q', options['prefix'], '-c', '3', '-t', '5']
  Process.spawn(environment.call(n), *command, out: [log, 'a'], err: %i[child out])
end

number = 0
while stopping.zero? || (quota && number < File.size(quota))
  upto = quota ? File.size(quota) : number + 1
  (number...upto).each(&enqueue)
  number = upto
  sleep 0.05
end

lost = 0
left = (0...number).to_a
since = now.call
limit = since + 120
until left.empty? || now.call > limit
  sleep 0.2
  still = left - done.call.keys
  since = now.call if still != left
  limit = since + 120 if still != left
  left = still
  next unless now.call > since + (quota ? 60 : 10)

  lost += left.size
  left.each(&enqueue)
  since = now.call
end
wrong << 'a worker has exited' if workers.reject! { |pid| Process.wait(pid, Process::WNOHANG) }
workers.each { |pid| Process.kill('TERM', pid) }
workers.each { |pid| Process.wait(pid) }

wrong << "these jobs were not done: #{left.first(10)}" unless left.empty?
addresses.each do |address|
  results = Redis.new(url: "redis://#{address}").hgetall("#{options['prefix']}:results")
  missing = (0...number).reject { |n| results[n.to_s] == (n + 1).to_s }
  wrong << "results are missing at #{address}: #{missing.first(10)}" unless missing.empty?
end
twice = done.call.values.count { |count| count > 1 }
wrong << 'jobs were lost or repeated, or there were errors' if options['calm'] && (lost + twice + troubles.size).positive?
wrong << 'jobs were lost or repeated' if quota && (lost + twice).positive?

puts "#{number} jobs, Sidekiq lost #{lost}, #{twice} were done twice"
troubles.each { |text, count| puts format('%6d x %s', count, text) }
wrong.each { |text| puts "wrong: #{text}" }
puts File.readlines(log).last(20) unless wrong.empty?
exit wrong.empty?
