# The jobs for Sidekiq's workers, and the connection of each process. Workers load this file. A job stores its result and
# records its effect in the journal.

require 'sidekiq'

PREFIX = ENV.fetch('APPS_PREFIX')

# The addresses begin with the node of this process.
nodes = ENV.fetch('APPS_ADDRS').split(',').map { |address| address.split(':') }
CONNECTION = if ENV.fetch('APPS_FACE') == 'sentinel'
               { url: 'redis://mymaster', sentinels: nodes.map { |host, port| { host: host, port: port.to_i } } }
             else
               { url: "redis://#{nodes[0].join(':')}", timeout: 15 }
             end
Sidekiq.configure_client { |config| config.redis = CONNECTION }
Sidekiq.configure_server { |config| config.redis = CONNECTION }
Sidekiq.options[:poll_interval_average] = 1 # for jobs that are scheduled or repeated
Sidekiq.logger.level = Logger::WARN
Redis.sadd_returns_boolean = false # without this, every call of Sidekiq prints a warning

class Plain
  include Sidekiq::Job
  sidekiq_options queue: PREFIX
  sidekiq_retry_in { 1 }

  def perform(number)
    Sidekiq.redis { |redis| redis.hset("#{PREFIX}:results", number, number + 1) }
    File.write(ENV.fetch('APPS_JOURNAL'), "#{self.class.name.downcase} #{number}\n", mode: 'a')
  end
end

class Flaky < Plain
  def perform(number)
    attempt = Sidekiq.redis { |redis| redis.incr("#{PREFIX}:attempt:#{number}") }
    raise 'fails on purpose' if attempt <= 2

    super
  end
end

class Later < Plain
  def perform(number, due)
    raise "#{due - Time.now.to_f} s too early" if Time.now.to_f < due

    super(number)
  end
end
