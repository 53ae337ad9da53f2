package main

import (
	"regexp"
	"strings"
	"testing"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/command"
)

func TestFilesAreCurrent(t *testing.T) {
	t.Chdir("../..")
	for name := range generators {
		if _, stale, err := generate(name); err != nil {
			t.Errorf("%s: %v", name, err)
		} else if stale {
			t.Errorf("%s is stale: run make generate", name)
		}
	}
}

func TestAlarmsNameExistingAlerts(t *testing.T) {
	t.Chdir("../..")
	rules, _, err := generate(alertsFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, alerts := range []map[alarm.Name]string{coveredBy, yieldsTo} {
		for name, alert := range alerts {
			if alarm.Catalog[name].Level == "" || alert != noAlert && strings.Count(rules, "alert: "+alert+"\n") != 1 {
				t.Errorf("the alarm %s or the alert %s does not exist", name, alert)
			}
		}
	}
}

func newTable(t *testing.T) *command.Table {
	t.Helper()
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	return table
}

// The list of unsupported commands must not have any that are supported, or that Redis does not have.
func TestUnsupported(t *testing.T) {
	t.Chdir("../..")
	inRedis, err := readRedisCommands()
	if err != nil {
		t.Fatal(err)
	}
	table := newTable(t)
	missed := map[string]bool{}
	for _, name := range inRedis {
		missed[name] = missing(table, name) != ""
	}
	for _, u := range unsupported {
		for name := range strings.FieldsSeq(u.names) {
			if !missed[name] {
				t.Errorf("%s is listed as not supported, but is in the table or not in Redis", name)
			}
		}
	}
}

// Every category must have a chapter, or its commands would be missing.
func TestEveryCommandHasAChapter(t *testing.T) {
	table := newTable(t)
	text := supportedCommands(table)
	for _, spec := range table.All() {
		if !regexp.MustCompile(`[ ,]` + spec.Name + `[ ,.]`).MatchString(text) {
			t.Errorf("%s is in no chapter", spec.Name)
		}
	}
}
