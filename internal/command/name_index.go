package command

// nameIndex is a hash table of commands that ignores the case of ASCII letters. Each call is looked up several times,
// and a map would need a copy of the name in lower case.
type nameIndex [1 << 10][]*Spec

func (x *nameIndex) bucket(name []byte) *[]*Spec {
	hash := uint(0)
	for _, c := range name {
		hash = 31*hash + uint(c|0x20)
	}
	return &x[hash%uint(len(x))]
}

func (x *nameIndex) add(s *Spec) {
	b := x.bucket([]byte(s.fullName))
	*b = append(*b, s)
}

// find returns the command with a name, or nil.
func (x *nameIndex) find(name []byte) *Spec {
	for _, s := range *x.bucket(name) {
		if lowersTo(name, s.fullName) {
			return s
		}
	}
	return nil
}

// all iterates over the commands in no useful order.
func (x *nameIndex) all(yield func(*Spec) bool) {
	for _, bucket := range x {
		for _, s := range bucket {
			if !yield(s) {
				return
			}
		}
	}
}

func lowersTo(name []byte, lower string) bool {
	if len(name) != len(lower) {
		return false
	}
	for i, c := range name {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		if c != lower[i] {
			return false
		}
	}
	return true
}
