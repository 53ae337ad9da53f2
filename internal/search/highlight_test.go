package search

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
)

func TestHighlightPaysForFindingFields(t *testing.T) {
	const fields, names = 320, 1000
	definition := []string{"SCHEMA t TEXT"}
	for i := range fields {
		definition = append(definition, fmt.Sprintf("f%d TAG", i))
	}
	db := newDatabase(t)
	db.create(strings.Join(definition, " "))
	line := fmt.Sprint("word RETURN ", names, strings.Repeat(" t", names))
	if more := db.costOfLine(line+" HIGHLIGHT") - db.costOfLine(line); more < fields*names/32 {
		t.Errorf("%d names among %d fields cost %d", names, fields, more)
	}
}

func TestSummaryWithoutMatch(t *testing.T) {
	db := newDatabase(t)
	db.create("SCHEMA t TEXT")
	for _, c := range [][3]string{ // the text, and its summaries before and from the gate
		{"Red Apple pie", "Red Apple", "Red Apple pie"},
		{"Red Apple pie with cream", "Red Apple pie", "Red Apple pie"},
		{"aあいうえおかきくけこ", "", "aあいうえお"},
	} {
		db.hset("k", "t", c[0])
		for i, version := range []uint32{gate.SearchReplies - 1, gate.SearchReplies} {
			db.ClusterVersion = version
			if got := flatText(db.replyToLine("* SUMMARIZE FRAGS 1 LEN 2")[2].Elems[1]); got != c[1+i] {
				t.Errorf("version %d shortens %q to %q", version, c[0], got)
			}
		}
	}
}
