package moment

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	spanPattern = regexp.MustCompile(`^(\d+(?:\.\d+)?) ?([a-z]+) ?`)
	spanUnits   = map[string]time.Duration{
		"ms": time.Millisecond, "s": time.Second, "sec": time.Second, "second": time.Second, "m": time.Minute,
		"min":    time.Minute,
		"minute": time.Minute, "h": time.Hour, "hr": time.Hour, "hour": time.Hour, "d": 24 * time.Hour,
		"day": 24 * time.Hour,
		"w":   7 * 24 * time.Hour, "week": 7 * 24 * time.Hour,
	}
)

// spanMax keeps a span from overflowing.
const spanMax = math.MaxInt64 - time.Hour

// parseSpan parses numbers with units, such as "1h30m" or "2 days".
func parseSpan(text string) (span time.Duration, _ error) {
	for text != "" {
		parts := spanPattern.FindStringSubmatch(text)
		if parts == nil {
			return 0, strconv.ErrSyntax
		}
		unit, known := spanUnits[parts[2]]
		if !known {
			unit, known = spanUnits[strings.TrimSuffix(parts[2], "s")]
		}
		n, err := strconv.ParseFloat(parts[1], 64)
		if !known || err != nil || n*float64(unit) > float64(spanMax-span) {
			return 0, strconv.ErrSyntax
		}
		span, text = span+time.Duration(n*float64(unit)), text[len(parts[0]):]
	}
	return span, nil
}

// Retention is a duration that may also be given in days or weeks.
type Retention time.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (r *Retention) UnmarshalText(text []byte) error {
	d, err := time.ParseDuration(string(text))
	if err != nil && len(text) > 0 {
		d, err = parseSpan(string(text)) // in lower case only, since 1M may mean a month
	}
	if err != nil || d < 0 {
		return errors.New("it must be a duration such as 90m, 36h, 7d or 2w, or 0 for forever")
	}
	*r = Retention(d)
	return nil
}
