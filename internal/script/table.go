package script

import (
	"math"
	"math/bits"
)

// table has the same layout as in Lua 5.1, including the position of each key. So the order of pairs and the
// result of # are the same as in Redis, and on all nodes.
type table struct {
	array    []value
	nodes    []node // the length is a power of two, or 0
	lastFree int    // all nodes from here on are in use
	meta     *table
	id       uint64
	readonly bool
	round    uint16 // see counter
}

// node is an entry of the hash part. next is the index of the next node in its chain, plus one.
type node struct {
	key, val value
	next     int32
}

// Prices of tables, in instructions.
const (
	tableCost = 8
	nodeCost  = 2
)

// maxArray is the largest size of an array part.
const maxArray = 1 << 26

func (t *table) position(key value) int {
	size := uint64(len(t.nodes))
	odd := (size - 1) | 1
	switch x := key.o.(type) {
	case isNumber:
		if key.n == 0 {
			return 0
		}
		b := math.Float64bits(key.n)
		return int(uint64(uint32(b)+uint32(b>>32)) % odd)
	case *str:
		return int(uint64(x.sum()) & (size - 1))
	case isBool:
		return int(uint64(key.n) & (size - 1))
	}
	return int(identity(key) % odd)
}

// find returns a pointer to the value of a key, or nil.
func (t *table) find(key value) *value {
	if key.isNumber() {
		if i := key.n - 1; i >= 0 && i < float64(len(t.array)) && i == float64(int(i)) {
			return &t.array[int(i)]
		}
	}
	if len(t.nodes) == 0 || key.o == nil {
		return nil
	}
	if s := key.str(); s != nil {
		return t.findStr(s)
	}
	for i := t.position(key) + 1; i != 0; {
		n := &t.nodes[i-1]
		if rawEqual(n.key, key) {
			return &n.val
		}
		i = int(n.next)
	}
	return nil
}

func (t *table) findStr(key *str) *value {
	if len(t.nodes) == 0 {
		return nil
	}
	for i := int(key.sum()&uint32(len(t.nodes)-1)) + 1; i != 0; {
		n := &t.nodes[i-1]
		if s, ok := n.key.o.(*str); ok && (s == key || s.hash == key.hash && s.s == key.s) {
			return &n.val
		}
		i = int(n.next)
	}
	return nil
}

func (t *table) get(key value) value {
	if p := t.find(key); p != nil {
		return *p
	}
	return nilValue
}

func (t *table) getStr(key *str) value {
	if p := t.findStr(key); p != nil {
		return *p
	}
	return nilValue
}

// field returns the value of a field.
func (t *table) field(name string) value { return t.getStr(&str{s: name}) }

func (t *table) getInt(i int) value {
	if i >= 1 && i <= len(t.array) {
		return t.array[i-1]
	}
	return t.get(number(float64(i)))
}

// set stores a value. The key must be neither nil nor NaN.
func (t *table) set(r *run, key, v value) {
	p := t.find(key)
	if p == nil {
		p = t.insert(r, key)
	}
	*p = v
}

func (t *table) setInt(r *run, i int, v value) {
	if i >= 1 && i <= len(t.array) {
		t.array[i-1] = v
		return
	}
	t.set(r, number(float64(i)), v)
}

// setField sets a field.
func (t *table) setField(r *run, name string, v value) { t.set(r, r.text(name), v) }

// insert adds a missing key and returns a pointer to its value. If the main position of the key is taken, the
// node there moves away unless it is at its own main position.
func (t *table) insert(r *run, key value) *value {
	if len(t.nodes) == 0 {
		t.rehash(r, key)
		return t.place(r, key)
	}
	main := t.position(key)
	at := &t.nodes[main]
	if !at.val.isNil() {
		free := t.freeNode()
		if free < 0 {
			t.rehash(r, key)
			return t.place(r, key)
		}
		if other := t.position(at.key); other != main {
			for int(t.nodes[other].next) != main+1 {
				other = int(t.nodes[other].next) - 1
			}
			t.nodes[other].next = int32(free + 1)
			t.nodes[free] = *at
			at.next = 0
			at.val = nilValue
		} else {
			t.nodes[free].next, at.next = at.next, int32(free+1)
			at = &t.nodes[free]
		}
	}
	at.key = key
	return &at.val
}

func (t *table) place(r *run, key value) *value {
	if p := t.find(key); p != nil {
		return p
	}
	return t.insert(r, key)
}

func (t *table) freeNode() int {
	for t.lastFree > 0 {
		t.lastFree--
		if t.nodes[t.lastFree].key.isNil() {
			return t.lastFree
		}
	}
	return -1
}

// arrayIndex returns the index that a key would have in the array part, or -1.
func arrayIndex(key value) int {
	if key.isNumber() {
		if k := toInt32(key.n); float64(k) == key.n {
			return k
		}
	}
	return -1
}

func ceilLog2(x int) int { return bits.Len(uint(x - 1)) }

// powers counts integer keys by the next power of two.
type powers [27]int

func (s *powers) count(key value) int {
	if k := arrayIndex(key); 0 < k && k <= maxArray {
		s[ceilLog2(k)]++
		return 1
	}
	return 0
}

// rehash chooses new sizes of both parts. The array part gets the largest size at which it is more than half
// full.
func (t *table) rehash(r *run, extra value) {
	r.chargeSlots(len(t.array) + len(t.nodes))
	var nums powers
	integers, total := 0, 1
	for i := range t.array {
		if !t.array[i].isNil() {
			nums[ceilLog2(i+1)]++
			integers++
			total++
		}
	}
	for i := range t.nodes {
		if !t.nodes[i].val.isNil() {
			integers += nums.count(t.nodes[i].key)
			total++
		}
	}
	integers += nums.count(extra)
	size, inArray := 0, 0
	below := 0
	for i, power := 0, 1; i < len(nums) && power/2 < integers; i, power = i+1, power*2 {
		if nums[i] > 0 {
			below += nums[i]
			if below > power/2 {
				size, inArray = power, below
			}
		}
		if below == integers {
			break
		}
	}
	t.resize(r, size, total-inArray)
}

func (t *table) resize(r *run, array, hash int) {
	if hash > 0 {
		hash = 1 << ceilLog2(hash)
	}
	r.charge(int64(max(0, array-len(t.array)) + (hash+len(t.nodes))*nodeCost))
	if array != len(t.array) {
		r.chargeSlots(min(array, len(t.array)))
	}
	if array > len(t.array) || hash > 0 {
		r.reserve(array*placeBytes + hash*nodeBytes)
	}
	nodes, rest := t.nodes, []value(nil)
	if array > len(t.array) {
		t.array = grown(t.array, array)
	} else if array < len(t.array) {
		rest = t.array[array:]
		t.array = append([]value(nil), t.array[:array]...)
	}
	t.lastFree = hash
	if r.spares.open && hash <= cap(nodes) && len(nodes) <= keptSlots/2 { // in the memory of an earlier run
		t.nodes = nodes[:hash]
		if len(nodes) > 0 {
			before := append(make([]node, 0, keptSlots/2), nodes...)
			clear(nodes)
			t.refill(r, rest, before)
			return
		}
	} else {
		t.nodes = make([]node, hash)
	}
	t.refill(r, rest, nodes)
}

// refill reinserts a resized table's hash entries and the array elements that no longer fit.
func (t *table) refill(r *run, rest []value, nodes []node) {
	behind := len(t.array) + 1
	for i, v := range rest {
		if !v.isNil() {
			t.setInt(r, behind+i, v)
		}
	}
	for i := len(nodes) - 1; i >= 0; i-- {
		if n := &nodes[i]; !n.val.isNil() {
			t.set(r, n.key, n.val)
		}
	}
}

// next returns the entry that follows key. found is false if the key is not in the table. It charges for empty slots,
// since a formerly large table can have many.
func (t *table) next(r *run, key value) (k, v value, more, found bool) {
	i := 0
	if !key.isNil() {
		if k := arrayIndex(key); 0 < k && k <= len(t.array) {
			i = k
		} else {
			i = t.nodeIndex(key)
			if i < 0 {
				return nilValue, nilValue, false, false
			} else {
				i += len(t.array) + 1
			}
		}
	}
	start := i
	for ; i < len(t.array); i++ {
		if !t.array[i].isNil() {
			r.chargeSlots(i - start)
			return number(float64(i + 1)), t.array[i], true, true
		}
	}
	for i -= len(t.array); i < len(t.nodes); i++ {
		if n := &t.nodes[i]; !n.val.isNil() {
			r.chargeSlots(i + len(t.array) - start)
			return n.key, n.val, true, true
		}
	}
	r.chargeSlots(i + len(t.array) - start)
	return nilValue, nilValue, false, true
}

func (t *table) nodeIndex(key value) int {
	if len(t.nodes) == 0 {
		return -1
	}
	for i := t.position(key) + 1; i != 0; i = int(t.nodes[i-1].next) {
		if rawEqual(t.nodes[i-1].key, key) {
			return i - 1
		}
	}
	return -1
}

// length returns the same border of the table as # in Lua 5.1.
func (t *table) length(r *run) int {
	high := len(t.array)
	low := 0
	switch {
	case high > 0 && t.array[high-1].isNil():
		for high-low > 1 {
			if m := (low + high) / 2; t.array[m-1].isNil() {
				high = m
			} else {
				low = m
			}
		}
		return low
	case len(t.nodes) == 0:
		return high
	}
	low = high
	high++
	for !t.getInt(high).isNil() {
		r.charge(1)
		low = high
		high *= 2
		if high > math.MaxInt32 {
			for low = 1; !t.getInt(low).isNil(); low++ {
				r.charge(1)
			}
			return low - 1
		}
	}
	for high-low > 1 {
		r.charge(1)
		if m := (low + high) / 2; t.getInt(m).isNil() {
			high = m
		} else {
			low = m
		}
	}
	return low
}
