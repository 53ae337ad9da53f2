package workload

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	bulkDB      = 4
	bulkClients = 4
	itemBytes   = 4 << 10
	itemFields  = 16 // of a hash
)

// bulk is a data set of any size, which outlives the rounds. Its clients keep reading and replacing random items. The
// checker needs no history, because each item has one client, and its value follows from its version.
type bulk struct {
	items []*item
}

// An item is a string or a hash.
type item struct {
	number    int
	attempts  int   // the version of the latest write
	current   int   // the version that was last acknowledged or read
	uncertain []int // the versions that may yet take effect
}

func newBulk(bytes int) *bulk {
	b := &bulk{}
	for number := range max(bytes/itemBytes, bulkClients) {
		b.items = append(b.items, &item{number: number})
	}
	return b
}

func (b *bulk) workload(seed uint64) *workload {
	return &workload{
		record: record{name: "bulk", seed: seed},
		rate:   1 / Beat.Seconds(),
		goals:  []string{"access"},
		roles:  slices.Repeat([]role{{greet: selectBulk, step: b.step}}, bulkClients),
	}
}

func selectBulk(c *client) bool { return selectDB(c, bulkDB) }

// step replaces only items that it has just read, since a write would hide the loss of the previous one.
func (b *bulk) step(c *client) {
	var items []*item
	for range 8 {
		items = append(items, b.items[c.random.IntN(len(b.items)/bulkClients)*bulkClients+c.index])
	}
	c.reach("access", readItems(c, items) && writeItems(c, items[:len(items)/2]))
}

// sweep repeats an access until it has succeeded for all items.
func (b *bulk) sweep(c *client, access func(*client, []*item) bool) error {
	c.role.greet = selectBulk
	for items := range slices.Chunk(b.items, 100) {
		for deadline := time.Now().Add(patience()); !c.connect() || !access(c, items); time.Sleep(Beat) {
			c.disconnect()
			if time.Now().After(deadline) {
				return violation("calls keep failing in a healthy cluster", last(c.record.calls.all(), 3)...)
			}
		}
	}
	return nil
}

func readItems(c *client, items []*item) bool {
	var commands [][]string
	for _, it := range items {
		commands = append(commands, it.read())
	}
	calls := c.pipeline(commands...)
	for i, k := range calls {
		c.record.report(items[i].checkRead(k))
	}
	return allDone(calls)
}

func writeItems(c *client, items []*item) bool {
	var commands [][]string
	var versions []int
	for _, it := range items {
		it.attempts++
		commands = append(commands, it.write(it.attempts))
		versions = append(versions, it.attempts)
	}
	calls := c.pipeline(commands...)
	for i, k := range calls {
		items[i].noteWrite(k, versions[i])
	}
	return allDone(calls)
}

func (it *item) key() string  { return fmt.Sprint("item:", it.number) }
func (it *item) isHash() bool { return it.number%3 == 0 }

// value returns the version, followed by bytes that cannot be compressed.
func (it *item) value(version int) string {
	label := fmt.Sprintf("version %d ", version)
	var seed [32]byte
	copy(seed[:], label+it.key())
	noise := make([]byte, itemBytes-len(label))
	_, _ = rand.NewChaCha8(seed).Read(noise) // never fails
	return label + string(noise)
}

func (it *item) read() []string {
	if !it.isHash() {
		return command("GET", it.key())
	}
	args := command("HMGET", it.key())
	for field := range itemFields {
		args = append(args, strconv.Itoa(field))
	}
	return args
}

func (it *item) write(version int) []string {
	const fieldBytes = itemBytes / itemFields
	value := it.value(version)
	if !it.isHash() {
		return command("SET", it.key(), value)
	}
	args := command("HSET", it.key())
	for field := range itemFields {
		args = append(args, strconv.Itoa(field), value[field*fieldBytes:][:fieldBytes])
	}
	return args
}

func (it *item) noteWrite(k *call, version int) {
	switch k.outcome {
	case done:
		it.current = version
	case unknown:
		it.uncertain = append(it.uncertain, version)
	}
}

func (it *item) checkRead(k *call) error {
	got := strings.Join(k.reply.flatten(nil), "")
	if !k.done() || got == it.value(it.current) {
		return nil
	}
	i := slices.IndexFunc(it.uncertain, func(version int) bool { return got == it.value(version) })
	if i < 0 {
		return violation(fmt.Sprintf("%s has lost version %d", it.key(), it.current), k)
	}
	it.current = it.uncertain[i]
	it.uncertain = slices.Delete(it.uncertain, i, i+1)
	return nil
}
