# Uses Rails' cache with keys of many slots until SIGTERM, and fails at the first error or wrong value.
# Arguments: a plain port, journal.

require "active_support"
require "active_support/core_ext"

port, journal = ARGV
stopping = false
trap("TERM") { stopping = true }

cache = ActiveSupport::Cache.lookup_store(:redis_cache_store, url: "redis://127.0.0.1:#{port}", namespace: "rails",
  read_timeout: 15, error_handler: ->(exception:, **) { raise exception })
(1..).each do |n|
  break if stopping
  pages = (1..8).to_h { |i| ["page:#{i}", [i, n]] }
  cache.write_multi(pages)
  got = [cache.read_multi(*pages.keys), cache.delete_multi(pages.keys), cache.read_multi(*pages.keys)]
  raise "round #{n}: #{got}" unless got == [pages, pages.size, {}]
  File.write(journal, "#{n}\n", mode: "a")
  sleep 0.01
end
