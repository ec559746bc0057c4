<?php
// Predis' Sentinel client. sentinel.rs describes the arguments and the output.

require 'Predis/Autoloader.php';
Predis\Autoloader::register();

$timeouts = ['timeout' => 0.5, 'read_write_timeout' => 0.5];
$sentinel = fn ($port) => ['host' => '127.0.0.1', 'port' => $port] + $timeouts;
$master = new Predis\Client(
    array_map($sentinel, array_slice($argv, 2)),
    ['replication' => 'sentinel', 'service' => $argv[1], 'parameters' => $timeouts],
);
// Until its first write, Predis reads at a replica.
$master->get('greeting');
for ($number = 0; ; $number++) {
    try {
        if ($master->set("php:$number", 'me', 'EX', 900, 'NX')) {
            echo $master->get('greeting'), "\n";
        }
    } catch (Predis\PredisException $error) {
        fwrite(STDERR, $error->getMessage() . "\n");
    }
    usleep(20_000);
}
