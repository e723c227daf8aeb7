# For `bench redis counts --client`: schedules jobs with Sidekiq, lets its poller's script queue them, and fetches them.
require "sidekiq"
require "sidekiq/fetch"
require "sidekiq/scheduled"

THREADS = 20
JOBS = 10

$stderr.reopen(File::NULL)
Sidekiq.logger.level = Logger::FATAL
Sidekiq.redis = {url: "redis://127.0.0.1:#{ARGV[0]}", size: THREADS, timeout: 60}

def in_threads(&work) = Array.new(THREADS) { Thread.new(&work) }.each(&:join)

in_threads { JOBS.times { |n| Sidekiq::Client.push("class" => "Mail", "args" => [n, "v" * 300], "at" => 1.0) } }
in_threads { Sidekiq::Scheduled::Enq.new.enqueue_jobs }
in_threads { JOBS.times { Sidekiq::BasicFetch.new(queues: ["default"]).retrieve_work or raise "a job is missing" } }
puts THREADS * JOBS
