// Keeps a shop's orders with node-redis until SIGTERM, and then looks for all of them at every node. A client at each
// node adds orders. Another one lists them with an iterator, and every order is announced by publish/subscribe.
//
// Node-redis reconnects to the node that it was given. What it had not sent yet it sends then; what was without an
// answer it rejects, and the program does it again.
'use strict';
const fs = require('fs');
const { parseArgs } = require('util');
const { createClient } = require('redis');

const options = parseArgs({
	options: {
		addrs: { type: 'string' }, face: { type: 'string' }, journal: { type: 'string' }, prefix: { type: 'string' },
		calm: { type: 'boolean', default: false },
	},
}).values;
const addresses = options.addrs.split(',');
const stock = 3000; // orders from before, so that listing them takes many calls

const acknowledged = new Set();
const troubles = new Map();
const wrong = [];
let doubtful = 0; // orders that were repeated, and may count twice
let listed = 0;
let stopping = false;
process.on('SIGTERM', () => {
	if (stopping) process.exit(1);
	stopping = true;
});

const pause = ms => new Promise(resolve => setTimeout(resolve, ms));
const orderKey = n => `${options.prefix}:order:${n}`;

function trouble(what, error) {
	const text = `${what}: ${error.message.replace(/\d+/g, '')}`;
	troubles.set(text, (troubles.get(text) ?? 0) + 1);
}

async function connect(n) {
	const client = createClient({ url: `redis://${addresses[n % addresses.length]}` });
	client.on('error', error => trouble('connection', error));
	await client.connect();
	return client;
}

// order adds an order and counts it, again and again until that is acknowledged.
async function order(client, n) {
	for (;;) {
		try {
			await client.multi().hSet(orderKey(n), { number: n, state: 'open' }).incr(`${options.prefix}:count`).exec();
			acknowledged.add(n);
			return;
		} catch (error) {
			trouble('order', error);
			doubtful++;
			await pause(50);
		}
	}
}

async function sell(client, first, news) {
	for (let n = stock + first; !stopping; n += 3) {
		await order(client, n);
		fs.appendFileSync(options.journal, `order ${n}\n`);
		news.push(n);
		await pause(50);
	}
}

// list checks that an iteration finds every order that was there when it began.
async function list(client) {
	while (!stopping) {
		const before = [...acknowledged];
		const found = new Set();
		try {
			for await (const key of client.scanIterator({ MATCH: orderKey('*'), COUNT: 100 })) found.add(key);
		} catch (error) {
			trouble('list', error);
			continue;
		}
		const missing = before.filter(n => !found.has(orderKey(n)));
		if (missing.length > 0) wrong.push(`${missing.length} of ${before.length} orders were not listed: ${missing.slice(0, 5)}`);
		listed++;
		await pause(300);
	}
}

// noticeTime is how long a node may take to notice that another one has died with messages, in ms. Meanwhile the publisher
// may be served by a third one.
const noticeTime = 10000;

// Listener checks that a subscriber misses an acknowledged message only when its connection breaks. When that happens
// again while it subscribes, node-redis 4.5 makes two connections, and hears everything twice from then on.
class Listener {
	heard = -1;
	whole = true; // the connection has not broken since the last message
	reconnected = false;
	missing = []; // a timer for each gap that the end of the connection has yet to show

	async listen(n, sent) {
		this.client = await connect(n);
		this.client.on('reconnecting', () => {
			this.whole = false;
			this.reconnected = true;
			this.missing.splice(0).forEach(clearTimeout);
		});
		await this.client.subscribe(`${options.prefix}:news`, message => {
			const number = Number(message);
			if (number <= this.heard) {
				if (!this.reconnected) wrong.push(`message ${number} came after ${this.heard}`);
				return;
			}
			const missed = sent.slice(this.heard + 1, number).filter(Boolean).length;
			if (missed > 0 && this.whole) {
				this.missing.push(setTimeout(() => wrong.push(`a subscriber missed ${missed} messages before ${number}`), noticeTime));
			}
			this.heard = number;
			this.whole = true;
		});
	}
}

// announce publishes a message for each order. Its number is its index in sent, which says whether it was acknowledged.
async function announce(client, news, sent, listeners) {
	const publish = async () => {
		const number = sent.push(false) - 1;
		try {
			await client.publish(`${options.prefix}:news`, String(number));
			sent[number] = true;
		} catch (error) {
			trouble('publish', error);
		}
		return number;
	};
	for (; !stopping; await pause(10)) while (news.splice(0, 1).length > 0) await publish();
	const last = await publish();
	for (let i = 0; listeners.some(listener => listener.heard < last); i++) {
		if (i === 100) return wrong.push('a subscriber does not hear anything any more');
		await pause(100);
		if (i % 10 === 9) await publish(); // one may have been reconnecting
	}
}

async function verify(client, address) {
	const numbers = [...acknowledged];
	const replies = await Promise.all(numbers.map(n => client.hGet(orderKey(n), 'number')));
	const lost = numbers.filter((n, i) => replies[i] !== String(n));
	if (lost.length > 0) wrong.push(`${lost.length} orders are missing at ${address}: ${lost.slice(0, 5)}`);
	const count = Number(await client.get(`${options.prefix}:count`));
	if (count < numbers.length || count > numbers.length + doubtful) wrong.push(`${count} orders were counted at ${address}`);
}

async function main() {
	const clients = await Promise.all([0, 1, 2].map(connect));
	await Promise.all(Array.from({ length: stock }, (_, n) => order(clients[n % 3], n)));
	const news = [], sent = [], listeners = [new Listener(), new Listener()];
	await Promise.all(listeners.map((listener, i) => listener.listen(i + 1, sent)));
	await Promise.all([
		...clients.map((client, i) => sell(client, i, news)),
		list(await connect(1)),
		announce(await connect(0), news, sent, listeners),
	]);
	while (wrong.length === 0 && listeners.some(listener => listener.missing.length > 0)) await pause(100);
	for (const [i, client] of clients.entries()) await verify(client, addresses[i % addresses.length]);
	if (options.calm && troubles.size > 0) wrong.push('there were errors');
	console.log(`${acknowledged.size} orders, ${doubtful} repeated, listed ${listed} times, ${sent.length} messages`);
	for (const [text, count] of troubles) console.log(`${String(count).padStart(6)} x ${text}`);
	for (const text of wrong.slice(0, 20)) console.log('wrong:', text);
	process.exit(wrong.length > 0 ? 1 : 0);
}

main();
