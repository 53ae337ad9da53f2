//go:build failpoints

package failpoint

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Enabled says whether the program was built with the tag failpoints.
const Enabled = true

// Environment is the variable that arms points when the program starts.
const Environment = "REDOUBT_FAILPOINTS"

// ErrInjected is the cause of all injected errors.
var ErrInjected = errors.New("injected error")

// Point is a place where the program can crash or pause.
type Point struct{ *point }

// ErrPoint is a Point that can also return an error.
type ErrPoint struct{ *point }

// ClockPoint is a Point that can also falsify a clock.
type ClockPoint struct{ *point }

// Hit marks the place in the code.
func (p Point) Hit() { _ = p.hit() }

// Shift marks a place where the clock is read, and returns the injected clock offset.
func (p ClockPoint) Shift() time.Duration {
	_ = p.hit()
	if a := p.armed.Load(); a != nil && a.kind == kindShift {
		return a.duration
	}
	return 0
}

// Err marks the place in the code, and returns an error if one is injected.
func (p ErrPoint) Err() error { return p.hit() }

// After marks a place after a step with the outcome err. It returns err, or if that is nil, what Err returns.
func (p ErrPoint) After(err error) error {
	if err != nil {
		return err
	}
	return p.hit()
}

// StepPoints has a Point before and a Point after each of several steps.
type StepPoints struct{ before, after map[string]Point }

// newStepPoints creates points for a space-separated list of names. A name such as "move-fence" defines the points for
// the step FENCE.
func newStepPoints(names string) StepPoints {
	s := StepPoints{map[string]Point{}, map[string]Point{}}
	for name := range strings.FieldsSeq(names) {
		_, step, _ := strings.Cut(strings.ToUpper(name), "-")
		s.before[step], s.after[step] = newPoint(name+"-before"), newPoint(name+"-after")
	}
	return s
}

// Before marks the place before a step.
func (s StepPoints) Before(step []byte) {
	if p, ok := s.before[string(step)]; ok {
		p.Hit()
	}
}

// After marks the place after a step.
func (s StepPoints) After(step []byte) {
	if p, ok := s.after[string(step)]; ok {
		p.Hit()
	}
}

// Status describes a point.
type Status struct {
	Name     string
	Fallible bool   // it is an ErrPoint
	Hits     uint64 // how often the program reached it
	Action   string // as given to Arm, or "off"
}

type point struct {
	name     string
	fallible bool
	clock    bool
	hits     atomic.Uint64
	armed    atomic.Pointer[action]
	mu       sync.Mutex // orders crashes and changes of armed
}

var all []*point

func newPoint(name string) Point       { return Point{declare(&point{name: name})} }
func newErrPoint(name string) ErrPoint { return ErrPoint{declare(&point{name: name, fallible: true})} }
func newClockPoint(name string) ClockPoint {
	return ClockPoint{declare(&point{name: name, clock: true})}
}

func declare(p *point) *point {
	all = append(all, p)
	return p
}

func init() {
	if err := armAll(os.Getenv(Environment)); err != nil {
		fmt.Fprintf(os.Stderr, "redoubt: %s: %v\n", Environment, err)
		os.Exit(2)
	}
}

// armAll arms the points of a list such as "a=crash,b=delay 1s after 3".
func armAll(list string) error {
	for one := range strings.SplitSeq(list, ",") {
		one = strings.TrimSpace(one)
		if one == "" {
			continue
		}
		name, what, _ := strings.Cut(one, "=")
		if err := Arm(name, what); err != nil {
			return err
		}
	}
	return nil
}

// Arm sets the action of a point. The count of its "after" starts again. Once Arm has returned, the former action
// causes no crash.
func Arm(name, what string) error {
	i := slices.IndexFunc(all, func(p *point) bool { return p.name == name })
	if i < 0 {
		return fmt.Errorf("there is no failpoint %q; there are %s", name, strings.Join(names(), ", "))
	}
	a, err := parse(what)
	if err != nil {
		return fmt.Errorf("failpoint %s: %w", name, err)
	}
	if a != nil && a.kind == kindError && !all[i].fallible {
		return fmt.Errorf("failpoint %s can't return an error", name)
	}
	if a != nil && a.kind == kindShift && !all[i].clock {
		return fmt.Errorf("failpoint %s is not a clock", name)
	}
	all[i].mu.Lock()
	defer all[i].mu.Unlock()
	all[i].armed.Store(a)
	return nil
}

// List describes all points, in the order of their declaration.
func List() []Status {
	var out []Status
	for _, p := range all {
		s := Status{Name: p.name, Fallible: p.fallible, Hits: p.hits.Load(), Action: "off"}
		if a := p.armed.Load(); a != nil {
			s.Action = a.text
		}
		out = append(out, s)
	}
	return out
}

func names() []string {
	var out []string
	for _, p := range all {
		out = append(out, p.name)
	}
	return out
}

func (p *point) hit() error {
	p.hits.Add(1)
	a := p.armed.Load()
	if a == nil || !a.due() {
		return nil
	}
	switch a.kind {
	case kindCrash:
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.armed.Load() == a {
			crash(p.name)
		}
	case kindDelay:
		time.Sleep(a.duration)
	case kindError:
		return fmt.Errorf("failpoint %s: %w", p.name, ErrInjected)
	}
	return nil
}

// crash kills the process immediately. It prints the name of the point for the log.
func crash(name string) {
	fmt.Fprintf(os.Stderr, "failpoint %s: crash\n", name)
	if os.Getpid() == 1 { // the first process of a container cannot kill itself
		os.Exit(137)
	}
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Kill()
	}
	select {} // the signal may take a moment; nothing may happen meanwhile
}

const (
	kindCrash = "crash"
	kindError = "error"
	kindDelay = "delay"
	kindShift = "shift"
	kindOff   = "off"
)

// action is what happens at a point, and when.
type action struct {
	text     string
	kind     string
	duration time.Duration

	mu     sync.Mutex
	after  uint64 // number of hits without effect
	oneIn  uint64 // of the later hits, one in oneIn has an effect
	random *rand.Rand
}

// due reports whether this hit has an effect.
func (a *action) due() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.after > 0 {
		a.after--
		return false
	}
	return a.oneIn <= 1 || a.random.Uint64N(a.oneIn) == 0
}

// parse parses an action. It returns nil for "off".
func parse(text string) (*action, error) {
	words := strings.Fields(text)
	next := func() (word string) {
		if len(words) > 0 {
			word, words = words[0], words[1:]
		}
		return word
	}
	a := &action{text: strings.Join(words, " ")}
	var err error
	a.kind = next()
	switch a.kind {
	case kindCrash, kindError, kindOff:
	case kindDelay, kindShift:
		a.duration, err = time.ParseDuration(next())
	default:
		err = errors.New("what to do is one of crash, error, delay DURATION, shift DURATION, off")
	}
	number := func(name string) (n uint64) {
		n, e := strconv.ParseUint(next(), 10, 64)
		if e != nil {
			err = errors.Join(err, fmt.Errorf("%q needs a number", name))
		}
		return n
	}
	seed := uint64(1)
	for len(words) > 0 && err == nil {
		switch word := next(); {
		case word == "after":
			a.after = number(word)
		case word == "1" && next() == "in":
			a.oneIn = number("1 in")
		case word == "seed":
			seed = number(word)
		default:
			err = errors.New("when is one of after N, 1 in N, seed N")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%q: %w", text, err)
	}
	if a.kind == kindOff {
		return nil, nil
	}
	a.random = rand.New(rand.NewPCG(seed, 0))
	return a, nil
}
