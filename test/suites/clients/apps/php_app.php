<?php
// Runs a shop with phpredis until SIGTERM, and then looks for all that was sold through every node. Three processes work
// like web servers, each at a different node. They share the visitors' sessions, which phpredis locks, and a catalogue.
// A request that fails is made again at the next node, as by a name that has several addresses.

$options = getopt('', ['addrs:', 'face:', 'journal:', 'prefix:', 'calm']);
$addresses = explode(',', $options['addrs']);
$prefix = $options['prefix'];
const VISITORS = 4;
const STOCK = 2000; // articles from the beginning, so that a scan takes many calls

$stopping = 0;
$troubles = [];
$wrong = [];
pcntl_async_signals(true);
pcntl_signal(SIGTERM, function () use (&$stopping) {
	if ($stopping++) {
		exit(1);
	}
});
// PHP only warns when a session can't be read or written.
set_error_handler(fn($level, $text) => throw new ErrorException($text));
foreach (['locking_enabled' => 1, 'lock_expire' => 10, 'lock_wait_time' => 20000, 'lock_retries' => 1500] as $name => $value) {
	ini_set("redis.session.$name", $value);
}
ini_set('session.save_handler', 'redis');
ini_set('session.use_cookies', 0);
ini_set('session.cache_limiter', '');

// address returns where the n-th web server connects to.
function address(int $n): array
{
	global $addresses, $options;
	[$host, $port] = explode(':', $addresses[$n % count($addresses)]);
	if ($options['face'] !== 'sentinel') {
		return [$host, (int)$port];
	}
	[$host, $port] = (new RedisSentinel($host, (int)$port, 2, null, 0, 15))->getMasterAddrByName('mymaster');
	return [$host, (int)$port];
}

function connect(int $n): Redis
{
	$redis = new Redis();
	$redis->connect(...[...address($n), 2, null, 0, 15]);
	$redis->setOption(Redis::OPT_SCAN, Redis::SCAN_RETRY);
	return $redis;
}

// session runs a function with the session of a visitor. Nobody else has it meanwhile.
function session(int $n, int $visitor, callable $use): void
{
	global $prefix;
	[$host, $port] = address($n);
	ini_set('session.save_path', "tcp://$host:$port?timeout=2&read_timeout=15&prefix=$prefix:session:");
	session_id("visitor$visitor");
	session_start();
	$use();
	session_write_close();
}

function repeat(int $server, string $what, callable $request): void
{
	global $troubles;
	for ($n = $server; ; $n++) {
		try {
			$request($n);
			return;
		} catch (RedisException | ErrorException $error) {
			session_status() !== PHP_SESSION_ACTIVE || session_abort();
			$text = "$what: " . preg_replace('/\d+/', '', $error->getMessage());
			$troubles[$text] = ($troubles[$text] ?? 0) + 1;
			usleep(100000);
		}
	}
}

// articles returns the numbers of all articles that a scan finds.
function articles(Redis $redis): array
{
	global $prefix;
	$found = [];
	$cursor = null;
	while (($keys = $redis->scan($cursor, "$prefix:article:*", 100)) !== false) {
		foreach ($keys as $key) {
			$found[substr($key, strlen("$prefix:article:"))] = true;
		}
	}
	return $found;
}

function stock(Redis $redis, array $names): void
{
	global $prefix;
	$pipeline = $redis->multi(Redis::PIPELINE);
	foreach ($names as $name) {
		$pipeline->hMSet("$prefix:article:$name", ['name' => $name, 'price' => 5]);
	}
	if (in_array(false, $pipeline->exec(), true)) {
		throw new RedisException('a part of a pipeline has failed');
	}
}

function serve(int $server): void
{
	global $options, $stopping, $wrong;
	$mine = [];
	for ($n = 0; !$stopping; $n++) {
		$name = "$server.$n";
		repeat($server, 'session', fn($node) => session($node, $n % VISITORS, function () use ($name) {
			$_SESSION['bought'][] = $name;
		}));
		repeat($server, 'article', fn($node) => stock(connect($node), [$name]));
		$mine[$name] = true;
		file_put_contents($options['journal'], "sold $name\n", FILE_APPEND);
		if ($n % 20 === 0) {
			repeat($server, 'scan', function ($node) use ($mine, &$wrong) {
				$found = articles(connect($node));
				$missing = count(array_diff_key($mine, $found));
				if ($missing > 0 || count(array_filter(array_keys($found), 'is_int')) !== STOCK) {
					$wrong[] = "a scan found only " . count($found) . " articles; $missing of the last ones are missing";
				}
			});
		}
		usleep(50000);
	}
}

function verify(): string
{
	global $addresses, $options, $wrong;
	preg_match_all('/^sold (.*)$/m', file_get_contents($options['journal']), $lines);
	$sold = array_flip($lines[1]);
	foreach ($addresses as $n => $address) {
		$bought = [];
		for ($visitor = 0; $visitor < VISITORS; $visitor++) {
			session($n, $visitor, function () use (&$bought) {
				$bought = array_merge($bought, $_SESSION['bought'] ?? []);
			});
		}
		$lost = array_diff_key($sold, array_flip($bought)) + array_diff_key($sold, articles(connect($n)));
		if ($lost) {
			$wrong[] = count($lost) . " sales are missing at $address: " . implode(' ', array_slice(array_keys($lost), 0, 5));
		}
	}
	return count($sold) . ' sales, ' . (count($bought) - count(array_unique($bought))) . ' of them twice in a session';
}

function report(string $summary): never
{
	global $options, $troubles, $wrong;
	if (isset($options['calm']) && $troubles) {
		$wrong[] = 'there were errors';
	}
	echo $summary;
	foreach ($troubles as $text => $count) {
		printf("%6d x %s\n", $count, $text);
	}
	foreach (array_slice($wrong, 0, 20) as $text) {
		echo "wrong: $text\n";
	}
	exit($wrong ? 1 : 0);
}

stock(connect(0), range(0, STOCK - 1));
$servers = [];
for ($server = 0; $server < 3; $server++) {
	$pid = pcntl_fork();
	if ($pid === 0) {
		ob_start(function ($output) use ($options, $server) {
			file_put_contents("$options[journal].$server", $output);
			return '';
		});
		serve($server);
		report('');
	}
	$servers[] = $pid;
}
while (!$stopping) {
	usleep(100000);
}
foreach ($servers as $pid) {
	posix_kill($pid, SIGTERM);
}
foreach ($servers as $pid) {
	while (pcntl_waitpid($pid, $status) !== $pid);
	if ($status !== 0) {
		$wrong[] = 'a web server has failed';
	}
}
report(verify() . "\n" . implode(array_map('file_get_contents', glob("$options[journal].[0-9]"))));
