package main

import (
	"testing"
	"time"
	_ "time/tzdata"
)

func TestParseMoment(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 12, 24, 18, 30, 0, 0, berlin)
	for text, want := range map[string]string{
		"2026-12-24T10:00:00Z": "12-24 10:00:00", "2026-12-24t10:00:00.25-05:00": "12-24 15:00:00.25", "2026-12-24 10:00:00 +0530": "12-24 04:30:00",
		"2026-12-24 10:00": "12-24 09:00:00", "2026-07-01 10:00": "07-01 08:00:00", "2026-12-24": "12-23 23:00:00", "9:05": "12-24 08:05:00",
		"yesterday 23:00:05": "12-23 22:00:05", "10:00 UTC": "12-24 10:00:00", "10:00 CET": "12-24 09:00:00", "now": "12-24 17:30:00",
		"2026-10-25 02:30 CEST": "10-25 00:30:00", "10m ago": "12-24 17:20:00", "1h30m ago": "12-24 16:00:00", "2 days ago": "12-22 17:30:00",
		"1.5 s ago": "12-24 17:29:58.5", "@1798133400.5": "12-24 17:30:00.5",
		// These are refused.
		"": "", "10m": "", "-5m ago": "", "3 months ago": "", "999999999w ago": "", "25:00": "", "2026-02-30": "", "10:00 EST": "", "1234": "",
		"12/01/2026": "", "2026-10-25 02:30": "", "2026-03-29 02:30": "", "6:00 PM": "",
	} {
		at, err := parseMoment(text, now)
		if got := at.UTC().Format("01-02 15:04:05.999"); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q: got %s, %v; want %q", text, got, err, want)
		}
	}
	if at, err := parseMoment("10:00 EST", now.UTC()); err == nil {
		t.Errorf("an unknown zone counts as UTC: %v", at)
	}
}
