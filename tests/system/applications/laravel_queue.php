<?php
// Laravel's queue with the Redis library in CLIENT. queues.py describes the interface.

require 'Illuminate/autoload.php';
require 'Predis/autoload.php';

class Record
{
    public function fire($job, $name)
    {
        file_put_contents('done', "$name\n", FILE_APPEND);
        $job->delete();
    }
}

// Each library has a queue of its name, so that both can run at once.
$client = getenv('CLIENT');
$app = new Illuminate\Foundation\Application(getcwd());
$app->instance('config', new Illuminate\Config\Repository([
    'database' => ['redis' => [
        'client' => $client,
        'jobs' => ['host' => '127.0.0.1', 'port' => getenv('REDIS_PORT'), 'database' => getenv('REDIS_DATABASE')],
    ]],
    'queue' => ['default' => 'redis', 'connections' => [
        'redis' => ['driver' => 'redis', 'connection' => 'jobs', 'queue' => $client, 'retry_after' => 20, 'block_for' => 2],
    ]],
    'logging' => ['default' => 'errorlog', 'channels' => ['errorlog' => ['driver' => 'errorlog']]],
]));
$app->singleton(Illuminate\Contracts\Debug\ExceptionHandler::class, Illuminate\Foundation\Exceptions\Handler::class);
$app->register(Illuminate\Redis\RedisServiceProvider::class);
$app->register(Illuminate\Queue\QueueServiceProvider::class);
Illuminate\Support\Facades\Facade::setFacadeApplication($app);

// `backlog COUNT BYTES` schedules jobs of at least that size, which are all due.
if (PHP_SAPI === 'cli' && $argv[1] === 'backlog') {
    [, , $count, $bytes] = $argv;
    Illuminate\Queue\Queue::createPayloadUsing(fn ($connection, $queue, $payload) => [
        'padding' => str_repeat('x', $bytes - strlen(json_encode($payload))),
    ]);
    for ($number = 0; $number < $count; $number++) {
        $app['queue']->later(-1, 'Record', "job$number");
    }
    exit;
}

if (PHP_SAPI === 'cli') {
    exit($app['queue.worker']->daemon('redis', $client, new Illuminate\Queue\WorkerOptions(sleep: 0, maxTries: 3)));
}

// PHP would otherwise answer an uncaught exception with the status 200.
http_response_code(500);
[, , $name, $seconds] = explode('/', $_SERVER['REQUEST_URI']);
$seconds ? $app['queue']->later((int) $seconds, 'Record', $name) : $app['queue']->push('Record', $name);
http_response_code(200);
