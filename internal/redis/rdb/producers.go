package rdb

// Producers holds the idempotency ids that a stream remembers, so that a producer can repeat an XADD whose outcome it
// does not know.
type Producers struct {
	Seconds, MostOfEach uint64
	Added, Repeated     uint64
	All                 []Producer
}

// Producer holds the entries that a producer has added, oldest first.
type Producer struct {
	Name    []byte
	Entries []Produced
}

// Produced is an entry with the name that its producer has given it.
type Produced struct {
	Name []byte
	ID   StreamID
}

// The limits that Redis sets on the first fields of Producers.
const (
	producedSecondsMax = 86_400
	producedMostMax    = 10_000
)

func (r *reader) producers() *Producers {
	p := &Producers{Seconds: r.length(), MostOfEach: r.length()}
	if p.Seconds-1 >= producedSecondsMax || p.MostOfEach-1 >= producedMostMax {
		r.fail()
	}
	for n := r.length(); n > 0 && !r.bad; n-- {
		one := Producer{Name: r.string()}
		for n := r.length(); n > 0 && !r.bad; n-- {
			one.Entries = append(one.Entries, Produced{r.string(), r.id()})
		}
		p.All = append(p.All, one)
	}
	p.Added = r.length()
	p.Repeated = r.length()
	return p
}

func (p *Producers) append(dst []byte) []byte {
	dst = appendLength(appendLength(dst, p.Seconds), p.MostOfEach)
	dst = appendLength(dst, uint64(len(p.All)))
	for _, one := range p.All {
		dst = appendLength(appendString(dst, one.Name), uint64(len(one.Entries)))
		for _, e := range one.Entries {
			dst = appendID(appendString(dst, e.Name), e.ID)
		}
	}
	return appendLength(appendLength(dst, p.Added), p.Repeated)
}
