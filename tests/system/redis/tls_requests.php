<?php
// Connects by TLS for each request, and prints its result, until it is killed:
//   php tls_requests.php PORT CA_FILE

[, $port, $authority] = $argv;
$context = ['stream' => ['cafile' => $authority, 'peer_name' => 'localhost']];
while (true) {
    try {
        $redis = new Redis();
        @$redis->connect('tls://127.0.0.1', (int) $port, 30, null, 0, 30, $context);
        echo @$redis->incr('views') === false ? $redis->getLastError() : 'counted', "\n";
    } catch (RedisException $error) {
        echo $error->getMessage(), "\n";
    }
}
