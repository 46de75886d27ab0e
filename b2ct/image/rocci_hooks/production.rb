# b2ct: rOCCI-server's settings for production, on Rails 6.0.
Rails.application.configure do
  # Rails 6.0 returns symbols as keys, and rOCCI-server looks for text.
  settings = ERB.new(File.read(Rails.root.join('config/rocci_server.yml'))).result
  config.rocci_server = YAML.safe_load(settings, aliases: true).fetch('production')

  config.cache_classes = true
  config.eager_load = true
  config.consider_all_requests_local = false
  config.force_ssl = true
  # Nothing is cached, so it needs no memcached.
  config.cache_store = :memory_store
  # Signs nothing that outlives the process.
  config.secret_key_base = SecureRandom.hex(64)

  # More than warnings would write the users' tokens into the log.
  config.log_level = :warn
  config.log_tags = [:request_id]
  config.logger = ActiveSupport::TaggedLogging.new(ActiveSupport::Logger.new(STDOUT))
  config.active_support.deprecation = :silence

  config.active_job.queue_adapter = ActiveJob::QueueAdapters::AsyncAdapter.new(max_threads: 4)
end
