# Rails' cache, and with the argument `cable` also ActionCable. application.py describes the routes.

require "logger"
require "active_support/all"
require "action_cable"
require "puma"
require "puma/server"

url = "redis://127.0.0.1:#{ENV.fetch("REDIS_PORT")}"
ActiveSupport::Cache::Store.logger = logger = Logger.new($stderr, level: :warn)
counters, cache = [0, 1].map do |database|
  ActiveSupport::Cache.lookup_store(
    :redis_cache_store, url: "#{url}/#{database}", namespace: "rails", reconnect_attempts: 1, read_timeout: 10
  )
end

received = []
if ARGV == ["cable"]
  ActionCable.server.config.logger = logger
  ActionCable.server.config.cable = { adapter: "redis", url: url }.with_indifferent_access
  ActionCable.server.pubsub.subscribe("room", ->(message) { received << JSON.parse(message) })
end

routes = lambda do |request|
  case request["PATH_INFO"].split("/").drop(1)
  in ["limit", _, client]
    return [429, {}, []] if counters.increment(client, 1, expires_in: 1.day) > 10
  in ["read", _, record]
    body = cache.fetch(record, expires_in: 1.hour) { File.read(record) }
  in ["write", _, record, value]
    File.write(record, value)
    cache.delete(record)
  in ["publish", message]
    ActionCable.server.broadcast("room", message)
  in ["received"]
    body = received.join(" ")
  end
  [200, {}, [body.to_s]]
end

server = Puma::Server.new(routes)
server.add_tcp_listener("127.0.0.1", Integer(ENV.fetch("PORT")))
server.run.join
