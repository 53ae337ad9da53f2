<?php
// Raises counters with the Cluster client of phpredis until SIGTERM, and fails at the first error or wrong value.
// Arguments: port, journal.

[, $port, $journal] = $argv;
$stopping = false;
pcntl_signal(SIGTERM, function () use (&$stopping) {
	$stopping = true;
});

$client = new RedisCluster(null, ["127.0.0.1:$port"], 15, 15);
for ($n = 1; !$stopping; $n++) {
	for ($i = 0; $i < 8; $i++) {
		$replies = [$client->incr("phpredis:$i"), $client->get("phpredis:$i")];
		if ($replies !== [$n, "$n"]) {
			throw new Exception("round $n: " . json_encode($replies) . ' ' . $client->getLastError());
		}
	}
	file_put_contents($journal, "$n\n", FILE_APPEND);
	usleep(10000);
	pcntl_signal_dispatch();
}
