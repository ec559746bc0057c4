<?php
// MediaWiki's settings: those of its installer, and then the guide's.

require getenv('HOME') . '/LocalSettings.php';

$wgObjectCaches['redis'] = ['class' => 'RedisBagOStuff', 'servers' => ['127.0.0.1:' . getenv('REDIS_PORT')]];
$wgMainCacheType = $wgSessionCacheType = $wgParserCacheType = 'redis';

$wgServer = 'http://127.0.0.1:' . getenv('PORT');
$wgCacheDirectory = getenv('HOME') . '/cache';
$wgDebugLogGroups = array_fill_keys(['exception', 'redis'], ['destination' => '/dev/stderr', 'level' => 'warning']);
$wgPingback = $wgEnableEmail = $wgUseInstantCommons = false;
$wgJobRunRate = 0;
$wgRateLimits = ['purge' => ['ip' => [10, 86400]]];
// The limiter tells its clients apart by X-Forwarded-For.
$wgCdnServersNoPurge = ['127.0.0.1'];
$wgUsePrivateIPs = true;
