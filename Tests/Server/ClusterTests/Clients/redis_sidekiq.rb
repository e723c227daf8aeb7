# Sidekiq, unmodified, against one node of a cluster: a worker process and the program that gives it jobs.
#
#     REDIS_URL=redis://127.0.0.1:PORT ruby redis_sidekiq.rb [for_seconds]
#
# Prints a line for each part and "good" at the end; anything else is a failure, with its reason. With `for_seconds` it
# prints "started", waits for a line, and then keeps running while a test kills a node. The worker loads the same file.

require "sidekiq"
require "sidekiq/api"

class Work
  include Sidekiq::Worker

  # Each job's run count is stored on the same server as the jobs.
  def perform(number, failures)
    tries = Sidekiq.redis { |redis| redis.hincrby("sidekiq:tries", number, 1) }
    raise "again" if tries <= failures
    Sidekiq.redis { |redis| redis.hincrby("sidekiq:done", number, 1) }
  end
end

if Sidekiq.server?
  Sidekiq.options[:poll_interval_average] = 0.2
  # The worker exits when its parent exits for any reason.
  Thread.new { exit! if $stdin.read }
  return
end

abort "REDIS_URL is not set" unless ENV["REDIS_URL"]
Sidekiq.logger.level = Logger::ERROR
Redis.silence_deprecations = true

def done
  Sidekiq.redis { |redis| redis.hgetall("sidekiq:done") }
end

def await(what, jobs)
  missing = []
  600.times do
    missing = jobs.map(&:to_s) - done.keys
    break if missing.empty?
    yield if block_given?
    sleep 0.1
  end
  abort "#{what}: not done within 60 s: #{missing.first(20)}" unless missing.empty?
  again = done.reject { |_, times| times == "1" }
  abort "#{what}: done more than once: #{again}" unless again.empty?
  puts what
end

def work
  Work.perform_in(0.5, 100, 0)
  20.times { |number| Work.perform_async(number, 0) }
  await("jobs", 0...20)
  Work.perform_async(101, 2)
  # A failed job waits for 15 seconds or more, unless somebody presses "Retry now".
  await("a job that fails twice", [101]) { Sidekiq::RetrySet.new.each(&:retry) }
  await("a job for later", [100])
  tries = Sidekiq.redis { |redis| redis.hget("sidekiq:tries", 101) }
  abort "a job that fails twice: #{tries} tries" if tries != "3"
end

def work_for_seconds
  puts "started"
  $stdin.gets
  50.times do |number|
    Work.perform_async(number, 0)
    Work.perform_in(0.5, 1000 + number, 0)
    sleep 0.1
  end
  await("jobs", [*0...50, *1000...1050])
end

$stdout.sync = true
command = ["sidekiq", "--require", File.expand_path(__FILE__), "--concurrency", "4"]
worker = IO.popen(command, "w", out: File::NULL, err: File::NULL)
begin
  ARGV.include?("for_seconds") ? work_for_seconds : work
ensure
  worker.close
end
puts "good"
