<?php
// Connects, and begins TLS only once the port refuses others. Prints the reply to an INCR:
//   php late_handshake.php PORT CA_FILE

[, $port, $authority] = $argv;
$socket = stream_socket_client("tcp://127.0.0.1:$port");
stream_context_set_option($socket, ['ssl' => ['cafile' => $authority, 'peer_name' => 'localhost']]);
echo "connected\n";
while (@fsockopen('127.0.0.1', (int) $port)) {
    usleep(5_000);
}
usleep(100_000);
stream_socket_enable_crypto($socket, true, STREAM_CRYPTO_METHOD_TLS_CLIENT);
fwrite($socket, "INCR late\r\n");
echo fgets($socket);
