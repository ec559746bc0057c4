# Sidekiq. queues.py describes the interface.

require "sidekiq/cli" if ARGV == ["work"]
require "sidekiq"

connection = { url: "redis://127.0.0.1:#{ENV.fetch("REDIS_PORT")}/#{ENV.fetch("REDIS_DATABASE")}" }
Sidekiq.configure_client { |config| config.redis = connection }
Sidekiq.configure_server { |config| config.redis = connection }
Sidekiq.logger.level = :warn

class Record
  include Sidekiq::Job

  def perform(name)
    File.write("done", "#{name}\n", mode: "a")
  end
end

if ARGV == ["work"]
  # Sidekiq insists on loading a file, and this one is already running.
  File.write("empty.rb", "")
  Sidekiq::CLI.instance.parse(%w[--require ./empty.rb --concurrency 2])
  Sidekiq::CLI.instance.run
else
  require "puma"
  require "puma/server"

  routes = lambda do |request|
    name, seconds = request["PATH_INFO"].split("/").drop(2)
    Record.perform_in(Integer(seconds), name)
    [200, {}, []]
  end
  server = Puma::Server.new(routes)
  server.add_tcp_listener("127.0.0.1", Integer(ENV.fetch("PORT")))
  server.run.join
end
