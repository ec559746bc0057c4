<?php
// Laravel with its own middleware for sessions and limits. application.py describes the routes.

require 'Illuminate/autoload.php';

use Illuminate\Cache\RateLimiting\Limit;
use Illuminate\Foundation\Bootstrap;
use Illuminate\Http\Request;
use Illuminate\Routing\Middleware\{ThrottleRequests, ThrottleRequestsWithRedis};
use Illuminate\Session\Middleware\StartSession;
use Illuminate\Support\Facades\{Cache, Facade, RateLimiter, Route};

class Kernel extends Illuminate\Foundation\Http\Kernel
{
    protected $bootstrappers = [Bootstrap\BootProviders::class];
}

$server = ['host' => '127.0.0.1', 'port' => getenv('REDIS_PORT')];
$app = new Illuminate\Foundation\Application(getcwd());
$app->instance('config', new Illuminate\Config\Repository([
    'database' => ['redis' => [
        'client' => 'phpredis',
        'options' => ['prefix' => 'laravel_database_'],
        'default' => $server + ['database' => 0],
        'cache' => $server + ['database' => 1],
    ]],
    'cache' => [
        'default' => 'redis',
        'limiter' => 'counters',
        'prefix' => 'laravel_cache',
        'stores' => [
            'redis' => ['driver' => 'redis', 'connection' => 'cache', 'lock_connection' => 'default'],
            'counters' => ['driver' => 'redis', 'connection' => 'default'],
        ],
    ],
    'session' => [
        'driver' => 'redis',
        'lifetime' => 120,
        'expire_on_close' => false,
        'lottery' => [2, 100],
        'cookie' => 'laravel_session',
        'path' => '/',
        'domain' => null,
    ],
    'logging' => ['default' => 'errorlog', 'channels' => ['errorlog' => ['driver' => 'errorlog']]],
]));
$app->singleton(Illuminate\Contracts\Debug\ExceptionHandler::class, Illuminate\Foundation\Exceptions\Handler::class);
$app->register(Illuminate\Cache\CacheServiceProvider::class);
$app->register(Illuminate\Redis\RedisServiceProvider::class);
$app->register(Illuminate\Session\SessionServiceProvider::class);
Facade::setFacadeApplication($app);

Route::middleware(StartSession::class)->group(function () {
    Route::get('login/{name}', function ($name) {
        session()->regenerate(true);
        session(['user' => $name]);
    });
    Route::get('user', function () {
        session()->increment('views');
        return session('user');
    });
    Route::get('logout', fn () => session()->invalidate());
});

foreach (['stock' => ThrottleRequests::class, 'redis' => ThrottleRequestsWithRedis::class] as $name => $class) {
    RateLimiter::for($name, fn (Request $request) => Limit::perDay(10)->by($request->route('client')));
    Route::get("limit/$name/{client}", fn () => '')->middleware("$class:$name");
}

Route::get('lock/{name}', function ($name) {
    $lock = Cache::lock($name, 3600);
    return $lock->get() ? $lock->owner() : '';
});
Route::get('unlock/{name}/{token}', fn ($name, $token) => Cache::restoreLock($name, $token)->release());

Route::get('read/{cache}/{record}', function ($cache, $record) {
    $store = $cache === 'tags' ? Cache::tags($record) : Cache::store();
    return $store->remember($record, 3600, fn () => file_get_contents($record));
});
Route::get('write/{cache}/{record}/{value}', function ($cache, $record, $value) {
    file_put_contents($record, $value);
    return $cache === 'tags' ? Cache::tags($record)->flush() : Cache::forget($record);
});

// Errors in JSON need no templates.
$request = Request::capture();
$request->headers->set('Accept', 'application/json');
$kernel = $app->make(Kernel::class);
$kernel->terminate($request, $kernel->handle($request)->send());
