package saving

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Rules are the value of the setting save. A save is due when any rule is met.
type Rules []rule

// rule is met when the last save is at least seconds old, and misses at least that many changes.
type rule struct{ seconds, changes int64 }

// DefaultRules are those of Redis 7 without a save line.
var DefaultRules = Rules{{3600, 1}, {300, 100}, {60, 10_000}}

var errRules = errors.New("pairs of seconds and changes are expected")

// ParseRules parses pairs of seconds and changes.
func ParseRules(text string) (rules Rules, _ error) {
	words := strings.Fields(text)
	if len(words)%2 != 0 {
		return nil, errRules
	}
	for pair := range slices.Chunk(words, 2) {
		seconds, badSeconds := strconv.ParseInt(pair[0], 10, 64)
		changes, badChanges := strconv.ParseInt(pair[1], 10, 64)
		if badSeconds != nil || badChanges != nil || seconds < 1 || changes < 0 {
			return nil, errRules
		}
		rules = append(rules, rule{seconds, changes})
	}
	return rules, nil
}

func (rules Rules) String() string {
	var pairs []string
	for _, r := range rules {
		pairs = append(pairs, fmt.Sprintf("%d %d", r.seconds, r.changes))
	}
	return strings.Join(pairs, " ")
}

// changesNeeded returns how many changes make a save due when the last one has the given age.
func (rules Rules) changesNeeded(age time.Duration) (changes int64, possible bool) {
	changes = math.MaxInt64
	for _, r := range rules {
		if int64(age/time.Second) >= r.seconds {
			changes = min(changes, r.changes)
			possible = true
		}
	}
	return changes, possible
}
