// Stores measurements with hiredis until SIGTERM, and then looks for all of them at every node. They go in pipelines to one
// node after the other, and are read back from the next. A pipeline without all replies is sent again: a broken connection
// is made anew, and while a node is down the next one takes its place.
#include <getopt.h>
#include <hiredis/hiredis.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { NODES = 3, BATCH = 100 };

static struct {
	char host[256];
	int port;
	redisContext *context;
} nodes[NODES];
static int node_count;
static const char *prefix;
static long troubles, wrong;
static volatile sig_atomic_t stopping;

static void stop(int signal) {
	(void)signal;
	if (stopping++) _exit(1);
}

// connected returns the connection to a node, or NULL while there is none.
static redisContext *connected(int n) {
	struct timeval connecting = {2, 0}, waiting = {15, 0};
	redisContext *context = nodes[n].context;
	if (context && !context->err) return context;
	if (context) {
		redisReconnect(context);
	} else {
		context = nodes[n].context = redisConnectWithTimeout(nodes[n].host, nodes[n].port, connecting);
	}
	if (!context || context->err || redisSetTimeout(context, waiting) != REDIS_OK) return NULL;
	return context;
}

// take reads one reply. It returns 0 if there is none or if it is an error.
static int take(redisContext *context, const char *want) {
	redisReply *reply = NULL;
	if (redisGetReply(context, (void **)&reply) != REDIS_OK) return 0;
	int good = reply->type != REDIS_REPLY_ERROR;
	if (good && want && (!reply->str || strcmp(reply->str, want) != 0)) {
		if (wrong++ < 20) printf("wrong: %s instead of %s\n", reply->str ? reply->str : "nothing", want);
	}
	freeReplyObject(reply);
	return good;
}

// store writes a batch in one pipeline, and counts it. It returns whether everything was acknowledged.
static int store(int n, long batch) {
	redisContext *context = connected(n);
	if (!context) return 0;
	for (int i = 0; i < BATCH; i++) {
		redisAppendCommand(context, "HSET %s:%ld %d value-%ld-%d", prefix, batch, i, batch, i);
	}
	redisAppendCommand(context, "INCR %s:batches", prefix);
	int good = 1;
	for (int i = 0; i <= BATCH && !context->err; i++) good &= take(context, NULL);
	return good && !context->err;
}

// check reads a batch back. It returns whether there was an answer; what is missing is counted as wrong.
static int check(int n, long batch) {
	redisContext *context = connected(n);
	if (!context) return 0;
	for (int i = 0; i < BATCH; i++) redisAppendCommand(context, "HGET %s:%ld %d", prefix, batch, i);
	int good = 1;
	for (int i = 0; i < BATCH && !context->err; i++) {
		char want[64];
		snprintf(want, sizeof want, "value-%ld-%d", batch, i);
		good &= take(context, want);
	}
	return good && !context->err;
}

// insist does something with a batch at a node, or at the next ones, until it succeeds.
static void insist(int (*act)(int, long), int n, long batch) {
	for (; !act(n % node_count, batch); n++) {
		const redisContext *context = nodes[n % node_count].context;
		if (troubles++ < 10) printf("batch %ld: %s\n", batch, context && context->err ? context->errstr : "an error reply");
		usleep(50000);
	}
}

static void verify(long batches) {
	for (int n = 0; n < node_count; n++) {
		for (long batch = 0; batch < batches; batch++) {
			if (!check(n, batch) && wrong++ < 20) printf("wrong: node %d does not answer\n", n);
		}
		redisReply *reply = redisCommand(connected(n), "GET %s:batches", prefix);
		long counted = reply && reply->str ? atol(reply->str) : -1;
		if (counted < batches || counted > batches + troubles) {
			wrong++;
			printf("wrong: node %d has counted %ld batches\n", n, counted);
		}
		freeReplyObject(reply);
	}
}

int main(int argc, char **argv) {
	static const struct option names[] = {{"addrs", 1, 0, 'a'}, {"face", 1, 0, 'f'}, {"journal", 1, 0, 'j'},
		{"prefix", 1, 0, 'p'}, {"calm", 0, 0, 'c'}, {0, 0, 0, 0}};
	FILE *journal = NULL;
	int calm = 0;
	for (int name; (name = getopt_long(argc, argv, "", names, NULL)) != -1;) {
		if (name == 'j') journal = fopen(optarg, "a");
		if (name == 'p') prefix = optarg;
		if (name == 'c') calm = 1;
		if (name != 'a') continue;
		for (char *address = strtok(optarg, ","); address && node_count < NODES; address = strtok(NULL, ",")) {
			if (sscanf(address, "%255[^:]:%d", nodes[node_count].host, &nodes[node_count].port) == 2) node_count++;
		}
	}
	if (!journal || !prefix || !node_count) return 2;
	signal(SIGTERM, stop);
	signal(SIGPIPE, SIG_IGN);

	long batches = 0;
	for (; !stopping; batches++) {
		insist(store, batches % NODES, batches);
		insist(check, batches % NODES + 1, batches);
		fprintf(journal, "batch %ld\n", batches);
		fflush(journal);
		usleep(50000);
	}
	verify(batches);
	printf("%ld batches of %d, %ld repeated\n", batches, BATCH, troubles);
	return wrong || (calm && troubles);
}
