<?php
// Symfony's cache, lock and rate limiter, with the CLIENT phpredis or predis. application.py
// describes the routes.

require 'Predis/Autoloader.php';
require 'Symfony/Component/Cache/autoload.php';
require 'Symfony/Component/RateLimiter/autoload.php';

use Symfony\Component\Cache\Adapter\{RedisAdapter, RedisTagAwareAdapter, TagAwareAdapter};
use Symfony\Component\Lock\{Key, LockFactory, Store\RedisStore};
use Symfony\Component\RateLimiter\{RateLimiterFactory, Storage\CacheStorage};

Predis\Autoloader::register();
// It is also the prefix of all keys, because both variants share a cluster.
define('CLIENT', getenv('CLIENT'));

function database(int $number): object
{
    $class = CLIENT === 'predis' ? Predis\Client::class : Redis::class;
    return RedisAdapter::createConnection('redis://127.0.0.1:' . getenv('REDIS_PORT') . "/$number", ['class' => $class]);
}

function locks(): LockFactory
{
    return new LockFactory(new RedisStore(database(0)));
}

function cache(string $kind): object
{
    return match ($kind) {
        // This adapter refuses a database that could evict its tags.
        'sets' => new RedisTagAwareAdapter(database(2), CLIENT, 3600),
        'versions' => new TagAwareAdapter(new RedisAdapter(database(1), CLIENT, 3600)),
    };
}

$routes = [
    'limit' => function ($policy, $client) {
        $window = ['interval' => '1 day'];
        $settings = ['id' => CLIENT . $policy, 'policy' => $policy, 'limit' => 10, 'rate' => $window] + $window;
        $limiters = new RateLimiterFactory($settings, new CacheStorage(new RedisAdapter(database(0))), locks());
        http_response_code($limiters->create($client)->consume()->isAccepted() ? 200 : 429);
    },
    'lock' => function ($name) {
        $key = new Key(CLIENT . $name);
        if (locks()->createLockFromKey($key, 3600, autoRelease: false)->acquire()) {
            echo bin2hex($key->getState(RedisStore::class));
        }
    },
    'unlock' => function ($name, $token) {
        $key = new Key(CLIENT . $name);
        $key->setState(RedisStore::class, hex2bin($token));
        locks()->createLockFromKey($key)->release();
    },
    'read' => function ($kind, $record) {
        echo cache($kind)->get($record, function ($item) use ($record) {
            $item->tag($record);
            return file_get_contents($record);
        });
    },
    'write' => function ($kind, $record, $value) {
        file_put_contents($record, $value);
        cache($kind)->invalidateTags([$record]);
    },
];
$path = explode('/', $_SERVER['REQUEST_URI']);
$routes[$path[1]](...array_slice($path, 2));
