<?php
// Stores items of many slots in Symfony's cache and invalidates their tag until SIGTERM. It fails if an item is missing
// or outlives its tag. Arguments: a plain port, journal.

require 'Symfony/Component/Cache/autoload.php';

use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;

[, $port, $journal] = $argv;
$stopping = false;
pcntl_signal(SIGTERM, function () use (&$stopping) {
	$stopping = true;
});

$cache = new RedisTagAwareAdapter(RedisTagAwareAdapter::createConnection("redis://127.0.0.1:$port"), 'symfony');
$keys = range('a', 'h');
$hits = fn () => count(array_filter([...$cache->getItems($keys)], fn ($item) => $item->isHit()));
for ($n = 1; !$stopping; $n++) {
	foreach ($cache->getItems($keys) as $item) {
		$cache->saveDeferred($item->set($n)->tag('pages'));
	}
	$got = [$cache->commit(), $hits(), $cache->invalidateTags(['pages']), $hits()];
	if ($got !== [true, count($keys), true, 0]) {
		throw new Exception("round $n: " . json_encode($got));
	}
	file_put_contents($journal, "$n\n", FILE_APPEND);
	usleep(10000);
	pcntl_signal_dispatch();
}
