<?php
// Counts page views in one session under phpredis' lock, and prints each count:
//   php locked_session.php PORT PAGES

[, $port, $pages] = $argv;
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://127.0.0.1:$port");
ini_set('redis.session.locking_enabled', 1);
ini_set('redis.session.lock_expire', 900);
// By default, a page soon goes on without the lock, and phpredis drops its save.
ini_set('redis.session.lock_retries', -1);
set_error_handler(fn (int $level, string $text) => throw new ErrorException($text));

// No session can start after the first output.
ob_start();
for ($page = 0; $page < $pages; $page++) {
    session_id('shared');
    session_start(['use_cookies' => 0]) || exit(1);
    echo $_SESSION['views'] = ($_SESSION['views'] ?? 0) + 1, "\n";
    usleep(5_000);
    session_write_close();
    // A waiting process gets the lock meanwhile.
    usleep(5_000);
}
