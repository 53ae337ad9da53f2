package streamtype

import (
	"bytes"
	"encoding/binary"
	"iter"

	"redoubt/internal/datatype/btree"
)

// More entries of the second tree of a stream:
//
//	's'                    the fields of Producers
//	'd' producer           its number
//	'e' producer 8 name    the id of an entry that the producer has added under this name
//	'f' producer 8 id name the same, oldest first
//	'h' id producer 8 name the same for all producers
const (
	producersKey     = 's'
	producerKey      = 'd'
	producedKey      = 'e'
	producedOrderKey = 'f'
	producedAgeKey   = 'h'
)

// Producers makes XADD idempotent. It remembers the entries that producers have added, so that a repeated entry is not
// added again. After a change of its fields, both the Producers and the stream must be saved.
type Producers struct {
	// Duration is how long an entry is remembered, in seconds. MostOfEach limits the remembered entries of each
	// producer, whose oldest entries are forgotten first.
	Duration, MostOfEach uint64
	// Added counts the entries that were ever remembered. Repeated counts the duplicates that were detected.
	Added, Repeated uint64

	s *Value
}

// ProducedEntry is an entry that a producer has added, with the name that the producer has given it.
type ProducedEntry struct {
	Name []byte
	ID   ID
}

// The defaults of Producers.Duration and Producers.MostOfEach.
const (
	producedSeconds = 100
	producedMax     = 100
)

// forgottenAtOnce is how many outdated entries one call of Forget deletes. Forget is called for each new entry, so
// outdated entries cannot pile up.
const forgottenAtOnce = 16

// Producers returns the producers of the stream.
func (s *Value) Producers() *Producers {
	p := &Producers{Duration: producedSeconds, MostOfEach: producedMax, s: s}
	var c btree.Cursor
	if s.groups().Seek(&c, []byte{producersKey}) {
		s.uvarints(c.Value(), &p.Duration, &p.MostOfEach, &p.Added, &p.Repeated)
	}
	return p
}

// AreUsed reports whether the Producers were ever saved.
func (p *Producers) AreUsed() bool {
	var c btree.Cursor
	return p.s.groups().Seek(&c, []byte{producersKey})
}

// Save stores the fields.
func (p *Producers) Save() {
	p.s.put([]byte{producersKey}, appendUvarints(p.Duration, p.MostOfEach, p.Added, p.Repeated))
	p.s.replicateNothing()
}

// oldest returns the lowest id that is still remembered.
func (p *Producers) oldest() ID {
	now := p.s.store.ToClock(p.s.store.Now())
	return ID{MS: uint64(max(0, now-int64(p.Duration)*1000+1))}
}

func producerName(name []byte) []byte { return append([]byte{producerKey}, name...) }

// number returns the number of a producer, or 0.
func (p *Producers) number(producer []byte) (number uint64) {
	var c btree.Cursor
	if p.s.groups().Seek(&c, producerName(producer)) {
		p.s.uvarints(c.Value(), &number)
	}
	return number
}

// Find returns the id of an entry that a producer has added under a name, and whether it is remembered.
func (p *Producers) Find(producer, name []byte) (id ID, found bool) {
	id, found = p.find(p.number(producer), name)
	return id, found && id.Compare(p.oldest()) >= 0
}

func (p *Producers) find(producer uint64, name []byte) (id ID, found bool) {
	var c btree.Cursor
	if !p.s.groups().Seek(&c, append(numberedKey(producedKey, producer), name...)) {
		return ID{}, false
	}
	return idAtEnd(c.Value()), true
}

// Note remembers an entry that a producer has added.
func (p *Producers) Note(producer []byte, e ProducedEntry) {
	if old, found := p.find(p.number(producer), e.Name); found { // the old entry is outdated
		p.forget(p.number(producer), ProducedEntry{e.Name, old})
	}
	number := p.number(producer)
	if number == 0 {
		p.s.named++
		number = p.s.named
		p.s.put(producerName(producer), appendUvarints(number))
		p.s.put(numberedKey(nameKey, number), producer)
	}
	p.s.put(append(numberedKey(producedKey, number), e.Name...), e.ID.appendTo(nil))
	p.s.put(append(e.ID.appendTo(numberedKey(producedOrderKey, number)), e.Name...), nil)
	p.s.put(outdatedKey(number, e), nil)
}

// outdatedKey returns the key that orders an entry by age across all producers.
func outdatedKey(producer uint64, e ProducedEntry) []byte {
	key := e.ID.appendTo([]byte{producedAgeKey})
	return append(binary.BigEndian.AppendUint64(key, producer), e.Name...)
}

// Forget deletes some outdated entries, and the entries of a producer that exceed MostOfEach.
func (p *Producers) Forget(producer []byte) {
	number := p.number(producer)
	for p.s.count(producedOrderKey, number) > int64(p.MostOfEach) {
		for e := range p.of(number) {
			p.forget(number, ProducedEntry{bytes.Clone(e.Name), e.ID})
			break
		}
	}
	type outdated struct {
		producer uint64
		entry    ProducedEntry
	}
	var all []outdated
	for rest := range p.s.withPrefix([]byte{producedAgeKey}, []byte{producedAgeKey}) {
		id := idAtEnd(rest[:idBytes])
		if id.Compare(p.oldest()) >= 0 || len(all) == forgottenAtOnce {
			break
		}
		name := bytes.Clone(rest[idBytes+8:])
		all = append(all, outdated{binary.BigEndian.Uint64(rest[idBytes:]), ProducedEntry{name, id}})
	}
	for _, o := range all {
		p.forget(o.producer, o.entry)
	}
}

// forget deletes an entry, and also its producer if the entry was the producer's last.
func (p *Producers) forget(producer uint64, e ProducedEntry) {
	p.s.drop(append(numberedKey(producedKey, producer), e.Name...))
	p.s.drop(append(e.ID.appendTo(numberedKey(producedOrderKey, producer)), e.Name...))
	p.s.drop(outdatedKey(producer, e))
	if p.s.count(producedOrderKey, producer) > 0 {
		return
	}
	var c btree.Cursor
	if name := numberedKey(nameKey, producer); p.s.groups().Seek(&c, name) {
		p.s.drop(producerName(bytes.Clone(c.Value())))
		p.s.drop(name)
	}
}

// of iterates over the entries of a producer, oldest first.
func (p *Producers) of(producer uint64) iter.Seq[ProducedEntry] {
	return func(yield func(ProducedEntry) bool) {
		prefix := numberedKey(producedOrderKey, producer)
		for rest := range p.s.withPrefix(prefix, prefix) {
			if !yield(ProducedEntry{rest[idBytes:], idAtEnd(rest[:idBytes])}) {
				return
			}
		}
	}
}

// All iterates over the producers that are remembered, in the order of their names, and over the entries of each,
// oldest first.
func (p *Producers) All() iter.Seq2[[]byte, iter.Seq[ProducedEntry]] {
	return func(yield func([]byte, iter.Seq[ProducedEntry]) bool) {
		oldest := p.oldest()
		for name, value := range p.s.withPrefix([]byte{producerKey}, []byte{producerKey}) {
			var number uint64
			p.s.uvarints(value, &number)
			recent := func(yield func(ProducedEntry) bool) {
				for e := range p.of(number) {
					if e.ID.Compare(oldest) >= 0 && !yield(e) {
						return
					}
				}
			}
			for range recent {
				if !yield(name, recent) {
					return
				}
				break
			}
		}
	}
}

// Clear forgets all entries.
func (p *Producers) Clear() {
	var numbers []uint64
	for _, value := range p.s.withPrefix([]byte{producerKey}, []byte{producerKey}) {
		var number uint64
		p.s.uvarints(value, &number)
		numbers = append(numbers, number)
	}
	for _, number := range numbers {
		p.s.drop(numberedKey(nameKey, number))
	}
	for _, kind := range []byte{producerKey, producedKey, producedOrderKey, producedAgeKey} {
		p.s.trees.Trim(p.s.groups(), p.s.rank([]byte{kind}), p.s.rank([]byte{kind + 1}), 0, nil)
	}
}
