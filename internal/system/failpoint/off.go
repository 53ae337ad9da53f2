//go:build !failpoints

package failpoint

import (
	"errors"
	"time"
)

// Enabled says whether the program was built with the tag failpoints.
const Enabled = false

// Point is a place where the program can crash or pause.
type Point struct{}

// ErrPoint is a Point that can also return an error.
type ErrPoint struct{}

// ClockPoint is a Point that can also falsify a clock.
type ClockPoint struct{}

// StepPoints has a Point before and a Point after each of several steps.
type StepPoints struct{}

func newStepPoints(string) StepPoints { return StepPoints{} }
func newPoint(string) Point           { return Point{} }
func newErrPoint(string) ErrPoint     { return ErrPoint{} }
func newClockPoint(string) ClockPoint { return ClockPoint{} }

// Hit marks the place in the code.
func (Point) Hit() {}

// Err marks the place in the code, and returns an error if one is injected.
func (ErrPoint) Err() error { return nil }

// After marks a place after a step with the outcome err. It returns err, or if that is nil, what Err returns.
func (ErrPoint) After(err error) error { return err }

// Shift marks a place where the clock is read, and returns the injected clock offset.
func (ClockPoint) Shift() time.Duration { return 0 }

// Before marks the place before a step.
func (StepPoints) Before([]byte) {}

// After marks the place after a step.
func (StepPoints) After([]byte) {}

// Arm sets the action of a point.
func Arm(string, string) error { return errors.New("not built with the tag failpoints") }

// Status describes a point.
type Status struct {
	Name     string
	Fallible bool   // it is an ErrPoint
	Hits     uint64 // how often the program reached it
	Action   string // as given to Arm, or "off"
}

// List describes all points, in the order of their declaration.
func List() []Status { return nil }
