//go:build e2e

package unattended_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"redoubt/test/nodetest"
)

// read is a call with its only right reply, as fmt.Sprint prints it.
type read struct {
	args []string
	want string
}

// records is the data of a shop: cached pages, sessions, rankings and sets of visitors. The writes are idempotent, so
// the reads have the same replies however often clients repeat the writes.
type records struct {
	writes [][]string
	reads  []read
}

// add appends a record, and returns the size of its value.
func (r *records) add(random *rand.Rand) int {
	id := strconv.Itoa(len(r.reads))
	var write, query, elements []string
	switch kind := random.IntN(10); {
	case kind < 5:
		elements = []string{document(random, 1<<random.IntN(7))}
		write = []string{"SET", "page:" + id, elements[0], "EX", "8640000"}
		query = []string{"MGET", "page:" + id}
	case kind < 8:
		elements = []string{token(random), document(random, 3)}
		write = []string{"HSET", "session:" + id, "user", elements[0], "cart", elements[1]}
		query = []string{"HMGET", "session:" + id, "user", "cart"}
	case kind < 9:
		write = []string{"ZADD", "ranking:" + id}
		query = []string{"ZRANGE", "ranking:" + id, "0", "-1"}
		for score := range 1 << random.IntN(9) {
			elements = append(elements, token(random))
			write = append(write, strconv.Itoa(score), elements[score])
		}
	default:
		for range 20 {
			elements = append(elements, token(random))
		}
		write = append([]string{"SADD", "visitors:" + id}, elements...)
		query = []string{"SORT_RO", "visitors:" + id, "ALPHA"}
		slices.Sort(elements)
	}
	want := fmt.Sprint(elements)
	r.writes = append(r.writes, write)
	r.reads = append(r.reads, read{query, want})
	return len(want)
}

func token(random *rand.Rand) string { return fmt.Sprintf("%016x", random.Uint64()) }

// document returns JSON of which about half is random, so that compression does not make the data trivial.
func document(random *rand.Rand, items int) string {
	list := make([]string, items)
	for i := range list {
		list[i] = fmt.Sprintf(`{"sku":"%s","image":"/media/%s%s.jpg","cents":%d}`,
			token(random), token(random), token(random), random.IntN(1e5))
	}
	return "[" + strings.Join(list, ",") + "]"
}

const pipelineLength = 100

// loadRecords writes records whose values have this many bytes in all.
func loadRecords(c *cluster, size int) *records {
	r := &records{}
	random := rand.New(rand.NewPCG(1, 1))
	for size > 0 {
		size -= r.add(random)
	}
	for calls := range slices.Chunk(r.writes, pipelineLength) {
		c.await("the records are written", func() error {
			_, err := c.nodes[0].pipeline(calls)
			return err
		})
	}
	for _, n := range c.nodes { // little data would otherwise be in no table that could be damaged
		c.await(n.name+" has tables", func() error {
			_, err := n.do("RAFT", "SNAPSHOT")
			return err
		})
	}
	return r
}

// pipeline sends calls at once, and returns their replies up to the first error.
func (n *node) pipeline(calls [][]string) (replies []any, _ error) {
	conn, err := n.dial()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	conn.Timeout = nodetest.Patience
	var request []byte
	for _, args := range calls {
		request = append(request, nodetest.Command(args...)...)
	}
	if _, err := conn.Write(request); err != nil {
		return nil, err
	}
	for range calls {
		reply, err := conn.Receive()
		if err != nil {
			return replies, err
		}
		replies = append(replies, reply)
	}
	return replies, nil
}

// verify ends the test if the node gives a wrong reply to a read. It returns an error if the node gives none.
func (n *node) verify(reads []read) error {
	for chunk := range slices.Chunk(reads, pipelineLength) {
		var calls [][]string
		for _, r := range chunk {
			calls = append(calls, r.args)
		}
		replies, err := n.pipeline(calls)
		for i, reply := range replies {
			n.cluster.must(chunk[i].check(n, reply))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r read) check(n *node, reply any) error {
	if got := fmt.Sprint(reply); got != r.want {
		return fmt.Errorf("%s answers %v with %.100q, but %.100q was acknowledged", n.name, r.args, got, r.want)
	}
	return nil
}
