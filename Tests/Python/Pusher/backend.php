<?php
// Makes one call to Laravel's broadcaster or Pusher's PHP library, and prints the result as JSON.
// Usage: backend.php LIBRARY_DIRECTORY PORT METHOD ARGUMENTS_AS_JSON

require 'GuzzleHttp/autoload.php';
require 'Psr/Log/autoload.php';
require 'Illuminate/Broadcasting/autoload.php';

[, $library, $port, $method, $arguments] = $argv;
spl_autoload_register(function ($class) use ($library) {
    if (str_starts_with($class, 'Pusher\\')) {
        require "$library/src/" . substr($class, strlen('Pusher\\')) . '.php';
    }
});

$pusher = new Pusher\Pusher('key1', 'secret1', '1', [
    'host' => '127.0.0.1',
    'port' => $port,
    'scheme' => 'http',
    'encryption_master_key_base64' => base64_encode(str_repeat('k', 32)),
]);
$target = $method === 'broadcast' ? new Illuminate\Broadcasting\Broadcasters\PusherBroadcaster($pusher) : $pusher;
$result = $target->$method(...json_decode($arguments, true));
echo is_string($result) ? $result : json_encode($result);
