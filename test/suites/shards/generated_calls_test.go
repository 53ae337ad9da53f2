package shards_test

import (
	"cmp"
	"crypto/sha1"
	"fmt"
	"math/rand/v2"
	"strings"

	"redoubt/internal/command"
)

// The generated calls have the keys {k}1 and {k}2, which exist, and {k}3. In the lines below, ~ is a space in a word.
const (
	sampleScript  = "return(redis.call('GET',KEYS[1]))"
	sampleLibrary = "#!lua~name=a\nredis.register_function{function_name='a',flags={'no-writes'}," +
		"callback=function(KEYS)" + sampleScript + "end}"
)

func wordsOf(line string) []string {
	words := strings.Split(line, " ")
	for i := range words {
		words[i] = strings.ReplaceAll(words[i], "~", " ")
	}
	return words
}

// fixtures has the calls that prepare KEY for a command, by its first word or its category. Others get a string.
// Collections have one element, so that random choices agree.
var fixtures = map[string]string{
	"hash":        "HSET KEY a 1",
	"list":        "RPUSH KEY a a",
	"set":         "SADD KEY a",
	"sorted-set":  "ZADD KEY 1 a",
	"geo":         "GEOADD KEY 1 1 a",
	"hyperloglog": "PFADD KEY b",
	"bf":          "BF.ADD KEY b",
	"json":        `JSON.SET KEY $ {"n":1,"s":"a","l":[1],"b":true}`,
	"stream":      "XADD KEY 1 a 1;XGROUP CREATE KEY a 0;XREADGROUP GROUP a a STREAMS KEY >;XADD KEY 2 a 1",
	"search": "FLUSHDB;FT.CREATE a SCHEMA a TAG t TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2;" +
		"FT.ALIASADD c a;HSET KEY a a t word v aaaa",
	"scripting": "SET KEY 1;SCRIPT LOAD " + sampleScript + ";FUNCTION LOAD REPLACE " + sampleLibrary,
	"SORT":      "RPUSH KEY 2 1",
	"SORT_RO":   "RPUSH KEY 2 1",
	"ONCE":      "SESSION CLOSE a;SESSION OPEN a",
	"SWAPDB":    "FLUSHALL;SET KEY 1",
	"ACL":       "ACL SETUSER a",
}

func fixtureOf(spec *command.Spec) string {
	calls := cmp.Or(fixtures[wordsOf(spec.Name)[0]], fixtures[string(spec.Category)], "SET KEY 1")
	return strings.ReplaceAll(calls, "KEY ", "{k}1 ") + ";COPY {k}1 {k}2"
}

// sampleWords has the choices for an argument, by its name or its type. Others are 1.
var sampleWords = map[string]string{
	"key": "{k}1 {k}1 {k}2 {k}3", "string": "a", "pattern": "*", "unix-time": "7000000000",
	"seconds": "1000", "milliseconds": "1000000", "value": "1", "json": `1 "a"`, "path": "$ $.n $.s $.l $.b",
	"start": "0 - +", "min": "0 -", "end": "9 + -", "max": "9 +", "stop": "9", "cursor": "0", "encoding": "u8",
	"id": "1 9 >", "last-id": "9", "threshold": "1", "min-idle-time": "0", "group": "a a b", "error_rate": "0.1",
	"db": "2", "index1": "0", "index2": "2", "alias": "b c", "query": "word", "numreplicas": "0",
	"script": sampleScript, "sha1": fmt.Sprintf("%x", sha1.Sum([]byte(sampleScript))), "function-code": sampleLibrary,
	"command": "GET", "arg": "{k}1", "rule": "on", "unix-time-milliseconds": "7000000000000", "shardchannel": "{k}",
}

// sampleCall returns a call that the syntax of a command allows.
func sampleCall(r *rand.Rand, name string, syntax []command.Argument) string {
	call, options := name, r.Float64()*r.Float64()
	var add func(all []command.Argument)
	add = func(all []command.Argument) {
		for i, a := range all {
			if counted := i > 0 && all[i-1].Name == "numkeys"; a.Optional && !counted && r.Float64() > options {
				continue
			}
			if a.Token != "" {
				call += " " + a.Token
			}
			switch a.Kind {
			case "pure-token":
			case "block":
				add(a.Members)
			case "oneof":
				add(a.Members[r.IntN(len(a.Members)):][:1])
			default:
				words := strings.Split(cmp.Or(sampleWords[a.Name], sampleWords[a.Kind], "1"), " ")
				call += " " + words[r.IntN(len(words))]
			}
		}
	}
	add(syntax)
	return call
}

// givenCalls has calls for the commands whose syntax does not lead to a suitable one. LAST is the string or
// the final number of the previous reply.
var givenCalls = map[string]string{
	"ONCE":             "ONCE a 1 0 INCR {k}1",
	"EXEC":             "WATCH {k}1;MULTI;INCR {k}1;EXEC",
	"DISCARD":          "MULTI;INCR {k}1;DISCARD",
	"CONFIG SET":       "CONFIG SET lua-instruction-limit 90000000",
	"CONFIG GET":       "CONFIG GET notify-keyspace-events",
	"FT.CREATE":        "FT.CREATE b SCHEMA a TAG",
	"PFDEBUG":          "PFDEBUG ENCODING {k}1",
	"CLIENT KILL":      "CLIENT KILL NAME a",
	"FT.ALTER":         "FT.ALTER a SCHEMA ADD n NUMERIC",
	"FT.CURSOR READ":   "FT.AGGREGATE a * WITHCURSOR COUNT 1;FT.CURSOR READ a LAST",
	"FT.CURSOR DEL":    "FT.AGGREGATE a * WITHCURSOR COUNT 1;FT.CURSOR DEL a LAST",
	"FT.HYBRID":        "FT.HYBRID a SEARCH word VSIM @v $v PARAMS 2 v aaaa",
	"FUNCTION RESTORE": "FUNCTION DUMP;FUNCTION RESTORE LAST REPLACE",
	"RESTORE":          "DUMP {k}1;RESTORE {k}3 0 LAST",
	"RESTORE-ASKING":   "DUMP {k}1;RESTORE-ASKING {k}3 0 LAST",
	"PUBSUB CHANNELS":  "PUBSUB CHANNELS [^_]*", // other shards do not list __redis__:invalidate
	"PUBLISH":          "PUBLISH a 1&EVAL redis.call('PUBLISH','a',2) 0&PUBLISH a 3",
	"PSUBSCRIBE":       "PSUBSCRIBE __keyevent*", // overlapping patterns match in any order
	"AUTH":             "AUTH default a",
	"CLIENT CACHING":   "CLIENT TRACKING ON OPTOUT;CLIENT CACHING NO;GET {k}1;GET {k}2",
}
