<?php
// Counts page views in one session under phpredis' lock, and prints each count:
//   php locked_session.php PORT PAGES expire|release
//
// phpredis releases its lock by a script, and throws an exception because the port refuses that.
// With the handlers below, the lock either expires, or is released by a transaction.

class ExpiringHandler extends SessionHandler
{
    public function close(): bool
    {
        try {
            return parent::close();
        } catch (RedisException $error) {
            return str_starts_with($error->getMessage(), 'UNSUPPORTED EVAL') || throw $error;
        }
    }
}

class ReleasingHandler extends ExpiringHandler
{
    public function __construct(private int $port)
    {
    }

    public function close(): bool
    {
        $isClosed = parent::close();
        $lock = 'PHPREDIS_SESSION:' . session_id() . '_LOCK';
        $redis = new Redis();
        $redis->connect('127.0.0.1', $this->port);
        $redis->watch($lock);
        if ($redis->get($lock) !== gethostname() . '|' . getmypid() || !$redis->multi()->del($lock)->exec()) {
            throw new RuntimeException('the lock was lost');
        }
        return $isClosed;
    }
}

[, $port, $pages, $mode] = $argv;
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://127.0.0.1:$port");
ini_set('redis.session.locking_enabled', 1);
ini_set('redis.session.lock_retries', -1);
ini_set('redis.session.lock_wait_time', 10_000);
ini_set('redis.session.lock_expire', $mode === 'expire' ? 1 : 900);
session_set_save_handler($mode === 'expire' ? new ExpiringHandler() : new ReleasingHandler((int) $port));

// No session can start after the first output.
ob_start();
while ($pages > 0) {
    $isSaved = true;
    set_error_handler(function (int $level, string $text) use (&$isSaved, $mode) {
        // On a busy machine, a page can outlast a short lock. phpredis then refuses to save it.
        if ($mode === 'expire' && preg_match('/Failed to (write session data|refresh session lock)/', $text)) {
            $isSaved = false;
        } elseif (!str_contains($text, 'Failed to release session lock')) {
            throw new ErrorException($text);
        }
    });
    session_id('shared');
    session_start(['use_cookies' => 0]) || exit(1);
    $views = $_SESSION['views'] = ($_SESSION['views'] ?? 0) + 1;
    usleep(5_000);
    session_write_close();
    if ($isSaved) {
        echo "$views\n";
        $pages--;
    }
}
