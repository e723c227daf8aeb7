<?php
// Laravel's queue, limits and locks, unmodified, against one node of a cluster.
//
//     REDIS_URL=redis://127.0.0.1:PORT php redis_laravel.php [for_seconds]
//     php redis_laravel.php check       fails if a part is not installed
//
// Prints a line for each part and "good" at the end; anything else is a failure, with its reason. With `for_seconds` it
// prints "started", waits for a line, and then keeps running while a test kills a node.

foreach (['Cache', 'Events', 'Queue', 'Redis'] as $part) {
    require "Illuminate/$part/autoload.php";
}

use Illuminate\Cache\RateLimiter;
use Illuminate\Cache\RedisStore;
use Illuminate\Cache\Repository;
use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Contracts\Events\Dispatcher;
use Illuminate\Queue\Capsule\Manager;
use Illuminate\Queue\Worker;
use Illuminate\Queue\WorkerOptions;
use Illuminate\Redis\RedisManager;

function fail($reason)
{
    echo "$reason\n";
    exit(1);
}

function check($got, $wanted, $what)
{
    if ($got !== $wanted) {
        fail("$what: got " . json_encode($got) . ', wanted ' . json_encode($wanted));
    }
}

class Work
{
    public static $tries = [];
    public static $done = [];
    public static $failed = [];

    public function fire($job, $data)
    {
        [$number, $failures] = $data;
        self::$tries[$number] = (self::$tries[$number] ?? 0) + 1;
        if (self::$tries[$number] <= $failures) {
            throw new RuntimeException('again');
        }
        $job->delete();
        self::$done[$number] = true;
    }

    public function failed($data)
    {
        self::$failed[] = $data[0];
    }
}

/** A worker reports errors here, including failed jobs. */
class Reports implements ExceptionHandler
{
    public static $others = [];

    public function report(Throwable $error)
    {
        if ($error->getMessage() !== 'again') {
            self::$others[] = $error->getMessage();
        }
    }

    public function shouldReport(Throwable $error)
    {
        return true;
    }

    public function render($request, Throwable $error)
    {
    }

    public function renderForConsole($output, Throwable $error)
    {
    }
}

if (in_array('check', $argv)) {
    new Redis();
    exit(0);
}

$url = getenv('REDIS_URL') ?: fail('REDIS_URL is not set');
$queues = new Manager();
$container = $queues->getContainer();
$redis = new RedisManager($container, 'phpredis', ['default' => ['url' => $url]]);
$container->instance('redis', $redis);
$events = new Illuminate\Events\Dispatcher($container);
$container->instance(Dispatcher::class, $events);
$queues->addConnection(['driver' => 'redis', 'queue' => 'laravel', 'retry_after' => 2]);
$queue = $queues->getConnection();
$worker = new Worker($queues->getQueueManager(), $events, new Reports(), fn () => false);

$options = new WorkerOptions(sleep: 0.05, maxTries: 3, stopWhenEmpty: true);

/** Runs a worker until the given number of jobs have completed or failed permanently. */
function work($count, $what)
{
    global $worker, $options;
    $end = microtime(true) + 60;
    while (count(Work::$done) + count(Work::$failed) < $count) {
        $worker->shouldQuit = false;
        $worker->daemon('default', 'laravel', $options);
        if (microtime(true) > $end) {
            fail("$what: " . count(Work::$done) . " of $count within 60 s; " . json_encode(Reports::$others));
        }
    }
    echo "$what\n";
}

if (in_array('for_seconds', $argv)) {
    echo "started\n";
    fgets(STDIN);
    $end = microtime(true) + 5;
    for ($number = 0; microtime(true) < $end; $number++) {
        $queue->later(1, 'Work', [1000 + $number, 0]);
        $queue->push('Work', [$number, 0]);
        $worker->daemon('default', 'laravel', $options);
    }
    work(2 * $number, 'jobs');
    check([array_sum(Work::$tries), Reports::$others], [2 * $number, []], 'tries and errors');
    exit("good\n");
}

$queue->later(1, 'Work', [100, 0]);
for ($number = 0; $number < 20; $number++) {
    $queue->push('Work', [$number, 0]);
}
$queue->push('Work', [101, 2]);
$queue->push('Work', [102, 9]);
work(23, 'jobs, one that fails twice, one that always fails, and one for later');
check([Work::$tries[101], Work::$tries[102], Work::$failed], [3, 3, [102]], 'jobs that fail');
check([$queue->size(), Reports::$others], [0, []], 'jobs that are left, and errors');

$store = new RedisStore($redis, 'laravel:');
$limiter = new RateLimiter(new Repository($store));
$answers = array_map(fn () => $limiter->attempt('all', 3, fn () => 'ok'), range(1, 5));
check($answers, ['ok', 'ok', 'ok', false, false], 'RateLimiter');
echo "RateLimiter\n";

$throttle = fn () => $redis->throttle('throttle')->block(0)->allow(3)->every(60)->then(fn () => 'ok', fn () => 'no');
check(array_map($throttle, range(1, 5)), ['ok', 'ok', 'ok', 'no', 'no'], 'throttle');
$funnel = fn ($inside) => $redis->funnel('funnel')->block(0)->limit(1)->then($inside, fn () => 'no');
check([$funnel(fn () => $funnel(fn () => 'both')), $funnel(fn () => 'ok')], ['no', 'ok'], 'funnel');
echo "throttle and funnel\n";

$locks = [$store->lock('lock', 30), $store->lock('lock', 30)];
check([$locks[0]->get(), $locks[1]->get(), $locks[1]->release()], [true, false, false], 'a lock that is held');
check([$locks[0]->release(), $locks[1]->block(1)], [true, true], 'a lock that is free');
exit("locks\ngood\n");
