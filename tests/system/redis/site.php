<?php
// PHP's session handler, and phpredis. mod.rs describes the input.

function page(string $address, string $id, callable $view): string
{
    session_id($id);
    session_start([
        'save_handler' => 'redis',
        'save_path' => "tcp://$address",
        'gc_maxlifetime' => 3600,
        'use_cookies' => 0,
    ]) || exit(1);
    $text = $view();
    session_write_close();
    return $text;
}

function step(string $address, string $verb, string $argument): string
{
    [$host, $port] = explode(':', $address);
    $redis = new Redis();
    $redis->connect($host, (int) $port);
    $redis->select($verb === 'count' ? 2 : 1);
    switch ($verb) {
        case 'login':
            return page($address, session_create_id(), function () use ($argument) {
                $_SESSION['user'] = $argument;
                return session_id();
            });
        case 'visit':
            return page($address, $argument, function () {
                $_SESSION['views'] = ($_SESSION['views'] ?? 0) + 1;
                return $_SESSION['user'] ?? 'none';
            });
        case 'logout':
            page($address, $argument, 'session_destroy');
            // The browser keeps its cookie, so the next page starts a session with the same ID.
            return page($address, $argument, fn () => $_SESSION['notice'] = 'ok');
        case 'set':
            return $redis->setex($argument, 900, 'cached') ? 'ok' : 'failed';
        case 'get':
            return $redis->get($argument) ?: 'none';
        case 'delete':
            return $redis->del($argument) === false ? 'failed' : 'ok';
        case 'count':
            return $redis->multi()->incr($argument)->expire($argument, 900)->exec()[0];
        default:
            return $redis->set($argument, 'me', ['nx', 'ex' => 900]) ? 'granted' : 'held';
    }
}

// No session can start after the first output.
ob_start();
while ($line = fgets(STDIN)) {
    echo step(...explode(' ', trim($line))), "\n";
}
