# The Sidekiq application of the deployment drill. Its worker notes each job in a file, apart from the broker.
# Run by itself, this enqueues a job for each number on its input, and answers with "ok" or the error.

require "sidekiq"

Redis.silence_deprecations = true

class Note
  include Sidekiq::Worker

  def perform(number)
    File.write("Sidekiq.done", "#{number}\n", mode: "a")
  end
end

unless Sidekiq.server?
  $stdout.sync = true
  $stdin.each_line do |line|
    Note.perform_async(Integer(line))
    puts "ok"
  rescue StandardError => error
    puts error.inspect.lines.first
  end
end
