// Package moment parses human-friendly times and durations, such as "10m ago" and "2d".
package moment

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"
	_ "time/tzdata" // the image has no zone files
)

// Parse parses a time as people write it. A time without a zone is in the zone of now.
func Parse(text string, now time.Time) (time.Time, error) {
	spelled := normalizeTime(strings.ToUpper(strings.Join(strings.Fields(text), " ")))
	if span, ok := strings.CutSuffix(spelled, " AGO"); ok {
		ago, err := parseSpan(strings.ToLower(span))
		if err != nil {
			return time.Time{}, fmt.Errorf(`%q is not of the form "90s ago", "1h30m ago" or "2 days ago"`, text)
		}
		return now.Add(-ago), nil
	}
	if spelled == "NOW" {
		return now, nil
	}
	if seconds, ok := strings.CutPrefix(spelled, "@"); ok {
		if since, err := time.ParseDuration(seconds + "s"); err == nil {
			return time.Unix(0, int64(since)), nil
		}
	}
	parts := timePattern.FindStringSubmatch(spelled)
	if parts != nil && parts[1]+parts[2] != "" {
		if t, err := dateAndTime(parts[1], parts[2], parts[3], now); !errors.As(err, new(*time.ParseError)) {
			return t, err
		}
	}
	return time.Time{},
		fmt.Errorf(`%q is not a time such as 2026-12-24T18:00:00Z, "2026-12-24 18:00", "yesterday 18:00", 18:00:05 or "10m ago"`, text)
}

// timePattern matches a day, a time and a zone.
var timePattern = regexp.MustCompile(
	`^(\d{4}-\d\d-\d\d|TODAY|YESTERDAY)?[T ]?(\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?)? ?([A-Z]+|[+-]\d\d(?::?\d\d)?)?$`)

// dateAndTime combines the parts that timePattern has found.
func dateAndTime(day, clock, zone string, now time.Time) (time.Time, error) {
	if clock == "" && strings.ContainsAny(zone, "+-") {
		return time.Time{}, fmt.Errorf(`%s would be an offset from UTC, which needs a time: write "2026-12-24 18:00"`,
			zone)
	}
	if zone == "AM" || zone == "PM" {
		return time.Time{}, fmt.Errorf("%s needs an hour from 1 to 12", zone)
	}
	location, err := parseZone(zone, now)
	if err != nil {
		return time.Time{}, err
	}
	switch day {
	case "", "TODAY":
		day = now.In(location).Format(time.DateOnly)
	case "YESTERDAY":
		day = now.In(location).AddDate(0, 0, -1).Format(time.DateOnly)
	}
	switch strings.Count(clock, ":") {
	case 0:
		clock = "00:00:00"
	case 1:
		clock += ":00"
	}
	written, err := time.Parse(time.DateTime, day+" "+clock)
	if err != nil {
		return time.Time{}, err
	}
	if written.Year() < 1970 { // such as the unset time of a program
		return time.Time{}, fmt.Errorf("%s is before 1970", day)
	}
	// When summer time begins or ends, a local time occurs never or twice.
	var found []time.Time
	for _, near := range []time.Time{written.AddDate(0, 0, -1), written.AddDate(0, 0, 1)} {
		_, offset := near.In(location).Zone()
		t := written.Add(-time.Duration(offset) * time.Second).In(location)
		if name, actual := t.Zone(); actual == offset && (!isLocalName(zone) || zone == name) &&
			(found == nil || !found[0].Equal(t)) {
			found = append(found, t)
		}
	}
	if len(found) == 0 && isLocalName(zone) {
		return time.Time{},
			fmt.Errorf("%s is not the name of the local time zone on %s: write an offset, such as +01:00", zone, day)
	}
	if len(found) != 1 {
		return time.Time{}, fmt.Errorf(
			"%s %s does not occur exactly once in the local time zone: add an offset, such as +01:00", day, clock)
	}
	return found[0], nil
}

// isLocalName reports whether a zone is a name that can only stand for the local zone.
func isLocalName(zone string) bool {
	return zone != "" && zone[0] >= 'A' && zone != "Z" && zone != "UTC" && zone != "GMT"
}

// parseZone returns the location for an offset, for UTC, or for the name of the local zone. Other names are ambiguous.
func parseZone(zone string, now time.Time) (*time.Location, error) {
	switch {
	case zone == "" || isLocalName(zone):
		return now.Location(), checkLocalZone(now.Location())
	case zone[0] != '+' && zone[0] != '-':
		return time.UTC, nil
	}
	t, err := time.Parse("-0700", (strings.ReplaceAll(zone, ":", "") + "00")[:len("-0700")])
	_, offset := t.Zone()
	if distance := (time.Duration(offset) * time.Second).Abs(); distance > 14*time.Hour ||
		distance%(15*time.Minute) != 0 {
		return nil, fmt.Errorf("%s is not the offset of a time zone: give one time, and no range", zone)
	}
	return time.FixedZone("", offset), err
}

// checkLocalZone returns an error if location is the local zone and TZ is unknown. Go silently falls back to UTC in
// that case.
func checkLocalZone(location *time.Location) error {
	name := strings.TrimPrefix(os.Getenv("TZ"), ":")
	if location != time.Local || location.String() != "UTC" || name == "" || name == "UTC" || name == "UTC0" {
		return nil
	}
	return fmt.Errorf("TZ=%s is not a time zone such as Europe/Berlin: correct it, or add an offset, such as +01:00",
		name)
}
