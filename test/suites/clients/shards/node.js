// Raises counters with the Cluster client of node-redis until SIGTERM, and fails at the first error or wrong value.
// Arguments: port, journal.
'use strict';
const assert = require('assert');
const fs = require('fs');
const { setTimeout: sleep } = require('timers/promises');
const { createCluster } = require('redis');

const [port, journal] = process.argv.slice(2);
let stopping = false;
process.on('SIGTERM', () => { stopping = true; });

async function main() {
	const client = createCluster({ rootNodes: [{ url: `redis://127.0.0.1:${port}` }] });
	await client.connect();
	for (let n = 1; !stopping; n++) {
		for (let i = 0; i < 8; i++) {
			assert.strictEqual(await client.incr(`node-redis:${i}`), n);
			assert.strictEqual(await client.get(`node-redis:${i}`), String(n));
		}
		fs.appendFileSync(journal, `${n}\n`);
		await sleep(10);
	}
	await client.disconnect();
}

main(); // a rejection ends the process with status 1
