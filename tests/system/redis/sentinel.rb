# redis-rb's Sentinel client. sentinel.rs describes the arguments and the output.

require "redis"

site, *ports = ARGV
sentinels = ports.map { |port| { host: "127.0.0.1", port: port.to_i } }
master = Redis.new(url: "redis://#{site}", sentinels: sentinels, role: :master, timeout: 0.5)
$stdout.sync = true
(0..).each do |number|
  begin
    puts master.get("greeting") if master.set("ruby:#{number}", "me", nx: true, ex: 900)
  rescue Redis::BaseError => error
    warn error.inspect
  end
  sleep 0.02
end
