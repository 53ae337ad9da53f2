package aggregate

import (
	"fmt"
	"time"
)

// The functions of this file take seconds since 1970, and use the calendar of UTC. They never read a clock.

// secondsMax is the end of the year 9999.
const secondsMax = 253402300799

func timeOf(v Value) (t time.Time, ok bool) {
	seconds, ok := v.toNumber()
	if !ok || !(seconds >= 0 && seconds <= secondsMax) {
		return t, false
	}
	return time.Unix(int64(seconds), 0).UTC(), true
}

// calendar returns a function of one time. It yields null for other values.
func calendar(f func(time.Time) int64) function {
	return function{1, 1, func(_ *Env, a []Value) Value {
		if t, ok := timeOf(a[0]); ok {
			return NewNumber(float64(f(t)))
		}
		return null
	}}
}

func startOf(seconds int64) func(time.Time) int64 {
	return func(t time.Time) int64 { return t.Unix() / seconds * seconds }
}

func startOfMonth(t time.Time) int64 {
	return time.Date(t.Year(), t.Month(), 1, 0, 0, 0, 0, time.UTC).Unix()
}
func dayOfWeek(t time.Time) int64   { return int64(t.Weekday()) }
func dayOfMonth(t time.Time) int64  { return int64(t.Day()) }
func dayOfYear(t time.Time) int64   { return int64(t.YearDay() - 1) }
func monthOfYear(t time.Time) int64 { return int64(t.Month() - 1) }
func year(t time.Time) int64        { return int64(t.Year()) }

// layouts holds the conversions of strftime that timefmt knows.
var layouts = map[byte]string{
	'F': time.DateOnly, 'T': time.TimeOnly, 'D': "01/02/06", 'R': "15:04", 'Y': "2006", 'y': "06", 'm': "01",
	'B': "January", 'b': "Jan",
	'd': "02", 'e': "_2", 'j': "002", 'A': "Monday", 'a': "Mon", 'H': "15", 'I': "03", 'p': "PM", 'M': "04", 'S': "05",
	'z': "-0700", 'Z': "GMT",
}

func formatTime(e *Env, a []Value) Value {
	t, ok := timeOf(a[0])
	if !ok {
		return null
	}
	pattern := "%FT%TZ"
	if len(a) > 1 {
		pattern = e.text(a[1])
	}
	return e.expand(pattern, func(verb byte) (string, bool) {
		if verb == 's' {
			return fmt.Sprint(t.Unix()), true
		}
		return t.Format(layouts[verb]), layouts[verb] != ""
	})
}
