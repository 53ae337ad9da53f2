package bounds

import (
	"bytes"
	"crypto/sha1"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/command/following"
)

// template is a call that fits a value of any size. Words in angle brackets depend on the value: see caller.word. What
// is in braces is repeated as often as a request has room for, each time with another element.
type template []string

func parse(line string) template { return strings.Fields(line) }

func (t template) String() string { return strings.Join(t, " ") }

// caller makes calls of templates.
type caller struct {
	*value
	replica *replica
	key     string // for <key>; empty: big and other in turn, or the elements if they are keys
	times   int    // how often braces are repeated
	index   int    // of the next element
	scatter bool   // successive elements are far apart
}

// call returns a call of a template. Calls with different numbers have different elements.
func (v *value) call(r *replica, t template, number int) [][]byte {
	return v.callWithin(r, t, number, math.MaxInt)
}

// callWithin is call for a form that takes only so many words.
func (v *value) callWithin(r *replica, t template, number, wordsMax int) [][]byte {
	c := caller{value: v, replica: r, times: 1, scatter: true}
	if slices.Contains(t, "{") {
		c.times = 2
		c.times = v.timesFor(t, sizeOf(c.words(t))/2, wordsMax)
	}
	c.index = number * c.times
	return c.words(t)
}

// timesFor returns how often the braces of a template are repeated, if their words have a size.
func (v *value) timesFor(t template, size int64, wordsMax int) int {
	const scatteredBytes = 3 << 10 // of a value, for each element that a call names: most pages are read, few twice
	inside := t[slices.Index(t, "{")+1 : slices.Index(t, "}")]
	if slices.Contains(inside, "<key>") && !v.keys ||
		slices.Contains(inside, "GET") && t[0] != "BITFIELD" && t[0] != "BITFIELD_RO" {
		return 2 // each of them is about a whole value
	}
	return max(min(int(requestBytes()/size), int(valueBytes()/scatteredBytes), v.count/2, wordsMax/len(t)), 1)
}

// sizeOf returns about how much memory the arguments of a call take.
func sizeOf(args [][]byte) (size int64) {
	for _, arg := range args {
		size += int64(len(arg)) + 24
	}
	return size
}

// words returns the arguments of a call, and goes on to the next elements.
func (c *caller) words(t template) (args [][]byte) {
	first, used := c.index, 1
	for i := 0; i < len(t); i++ {
		if t[i] != "{" {
			args = append(args, c.word(t[i], first, 0, args))
			continue
		}
		end := i + slices.Index(t[i:], "}")
		for n := range c.times {
			for _, word := range t[i+1 : end] {
				args = append(args, c.word(word, first+n, n, args))
			}
		}
		i, used = end, c.times
	}
	if slices.Contains(t, "<texts>") || slices.Contains(t, "<whole>") {
		used = c.times
	}
	c.index += used
	return args
}

// word returns an argument that is about the element with an index, in a round of braces and after other arguments.
func (c *caller) word(word string, index, round int, before [][]byte) []byte {
	if !strings.HasSuffix(word, ">") || len(word) == 1 {
		return []byte(word)
	}
	prefix, name, _ := strings.Cut(word[:len(word)-1], "<")
	i := index
	if c.scatter {
		const prime = 7919
		i = (c.count/2 | 1 + index*prime) % c.count
	}
	if number, ok := c.number(name, index, i); ok {
		return strconv.AppendInt([]byte(prefix), int64(number), 10)
	}
	return append([]byte(prefix), c.bytes(name, index, i, round, before)...)
}

// number returns a number by its name. i is the element, and index how many came before it.
func (c *caller) number(name string, index, i int) (int, bool) {
	switch name {
	case "times":
		return c.times, true
	case "index":
		return i, true
	case "half":
		return c.count / 2, true
	case "most":
		return c.count - 1, true
	case "many": // no command repeats more than a million elements
		return min(3*c.count, 1<<20>>*halvings), true
	case "huge":
		return math.MaxInt64 / 16, true
	case "far": // an offset in a string
		return c.count * c.elementBytes * 3 / 4, true
	case "behind": // the iterator of a Bloom filter behind a chunk of <long>
		return c.count*c.elementBytes + 1, true
	case "farbit":
		return c.count * c.elementBytes * 6, true
	case "bit":
		return i * c.elementBytes * 8, true
	case "score": // scores ascend, and are places all over the world
		return i * (1 << 52 / (2 * c.count)), true
	case "id":
		return i + 1, true
	case "newid":
		return c.count + 1 + index, true
	case "future":
		return startTime + 10_000_000, true
	}
	return 0, false
}

// bytes returns a text by its name.
func (c *caller) bytes(name string, index, i, round int, before [][]byte) []byte {
	switch name {
	case "key":
		switch {
		case c.key != "":
			return []byte(c.key)
		case c.keys:
			return c.element(i)
		}
		return []byte([]string{"big", "other"}[round%2])
	case "element":
		return c.element(i)
	case "first":
		return c.element(0)
	case "new": // next to an element
		return append(c.element(i), '1')
	case "item": // of a list, half of whose elements are equal
		return c.element(i % 2 * i)
	case "text":
		return c.text(i)
	case "object":
		return fmt.Appendf(nil, `{"text":"%s","count":%d,"flag":true,"list":[1]}`, c.text(i), i)
	case "quoted":
		return fmt.Appendf(nil, `"%s"`, c.bytes("long", index, i, round, before))
	case "texts", "whole": // the second in one call
		return bytes.Repeat(c.text(i), c.times)
	case "long":
		return bytes.Repeat([]byte("x"), min(int(requestBytes()), c.count*c.elementBytes))
	case "version": // of the key before
		return strconv.AppendInt(nil, c.replica.read(command.WatchCall(0, before[len(before)-1:]).Args...).Elems[1].Int,
			10)
	case "payload":
		return c.payload
	case "script":
		return []byte(script)
	case "sha":
		return fmt.Appendf(nil, "%x", sha1.Sum([]byte(script)))
	case "library":
		return []byte(library)
	case "libraries":
		return c.libraries
	case "sequence":
		return strconv.AppendInt(nil, int64(index+1), 10)
	case "empty":
		return nil
	case "nodraft":
		return (&fsm.Draft{}).Commit()
	case "keystep": // the head of a key and its payload
		return (&following.Step{Kind: following.StepKey, Offset: -2, Args: make([][]byte, 2)}).AppendHead(nil)
	case "callstep": // the head of a call of three words
		return (&following.Step{Kind: following.StepCommand, Offset: -2, Args: make([][]byte, 3)}).AppendHead(nil)
	}
	panic("a template has the unknown word " + name)
}
