# redis-rack's sessions, and Rails' cache. mod.rs describes the input.

require "active_support"
require "active_support/cache"
require "rack"
require "rack/session/redis"

def page(address, cookie)
  app = ->(env) { [200, {}, [yield(env["rack.session"]).to_s]] }
  site = Rack::Session::Redis.new(app, redis_server: "redis://#{address}/0", expire_after: 3600)
  Rack::MockRequest.new(site).get("/", "HTTP_COOKIE" => cookie)
end

def visit(session)
  session["views"] = session["views"].to_i + 1
  session["user"] || "none"
end

def step(address, verb, argument)
  url = "redis://#{address}/#{verb == "count" ? 2 : 1}"
  cache = ActiveSupport::Cache.lookup_store(:redis_cache_store, url: url, read_timeout: 15)
  case verb
  when "login" then page(address, "") { |session| session["user"] = argument }["Set-Cookie"][/[^;]*/]
  when "visit" then page(address, argument) { |session| visit(session) }.body
  when "logout" then page(address, argument, &:destroy) && "ok"
  when "set" then cache.write(argument, "cached", expires_in: 900) && "ok"
  when "get" then cache.read_multi(argument, "other").fetch(argument, "none")
  when "delete" then cache.delete(argument) && "ok"
  when "count" then cache.increment(argument, 1, expires_in: 900)
  when "lock" then cache.write(argument, "me", unless_exist: true) ? "granted" : "held"
  end
end

$stdin.each_line { |line| puts step(*line.split) }
