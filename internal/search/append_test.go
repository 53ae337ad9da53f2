package search

import (
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/search/index"
	"redoubt/test/tier"
)

// A growingChat is a document with two arrays of texts, and a short text between them.
type growingChat struct {
	Asked    []string
	State    string
	Answered []string
}

const growingChatSchema = "ON JSON SCHEMA $.Asked[*] AS a TEXT INDEXEMPTY $.State AS s TEXT WEIGHT 3 NOSTEM " +
	"$.Answered AS b TEXT INDEXEMPTY"

func (c *growingChat) store(db *database) {
	text, err := json.Marshal(c)
	db.must(err)
	db.setJSON("chat", string(text))
}

// change mostly appends.
func (c *growingChat) change(p prose) {
	texts := []*[]string{&c.Asked, &c.Answered}[p.IntN(2)]
	piece := p.oneOf("", " ", `\`, `\ `, "s", " th", "e", " run", "ning", "É\n", p.text(3), p.text(60))
	switch kind := p.IntN(40); {
	case kind < 12 || len(*texts) == 0:
		*texts = append(*texts, piece)
	case kind < 32:
		(*texts)[len(*texts)-1] += piece
	case kind == 32:
		(*texts)[p.IntN(len(*texts))] = piece
	case kind == 33:
		*texts = (*texts)[:p.IntN(len(*texts))]
	default:
		c.State = p.oneOf(piece, strings.Repeat("time ", p.IntN(120)))
	}
}

// TestAppendsEqualFreshIndex compares with a new index of the first format, which splits the whole text.
func TestAppendsEqualFreshIndex(t *testing.T) {
	tier.E2E(t)
	db, p := newDatabase(t), newProse(2, 80)
	db.create(growingChatSchema)
	var c growingChat
	for round := range 350 {
		for range 1 + p.IntN(2) {
			c.change(p)
		}
		c.store(db)
		fresh := newDatabase(t)
		fresh.ClusterVersion = gate.Documents
		fresh.create(growingChatSchema)
		c.store(fresh)
		if got, want := db.open().Stats(), fresh.open().Stats(); got.Terms != want.Terms || got.Entries != want.Entries {
			t.Fatalf("round %d: got %+v, want %+v", round, got, want)
		}
		for _, query := range []string{
			"w'*'", "running", "time", "th", `@a:""`, `@b:""`, p.word() + " " + p.word(), "@a:w'*' @b:w'*'",
			"@s:time @b:" + p.word(), `"time run"`, "@a:w'w*' @s:w'*'", "(@s:w'*' @b:time)=>{$slop: 2}",
			"(@a:w'*' @s:w'*')=>{$slop: 0; $inorder: true}",
		} {
			scorer := p.oneOf("TFIDF", "TFIDF.DOCNORM")
			call := []string{query, "SCORER", scorer, "WITHSCORES", "NOCONTENT", "DIALECT", "2"}
			if got, want := db.search(call...), fresh.search(call...); !reflect.DeepEqual(got, want) {
				t.Fatalf("round %d, %v: got %v, want %v for %q", round, call, got, want, c)
			}
		}
	}
	db.DeleteDocument([]byte("chat"))
	if left := db.open().Stats(); left.Bytes != 0 {
		t.Errorf("the empty index has %+v", left)
	}
}

func TestAppendReadsFewPages(t *testing.T) {
	pages := func(messages int) int {
		db, p := newDatabase(t), newProse(3, 50_000)
		db.create(growingChatSchema)
		var c growingChat
		for range messages {
			c.Asked = append(c.Asked, p.text(20))
			c.Answered = append(c.Answered, p.text(50))
		}
		c.store(db)
		db.pagesRead = 0
		for range 5 {
			c.Asked = append(c.Asked, p.text(20))
			c.State = p.text(2)
			c.Answered[messages-1] += "s" + p.text(5)
			c.store(db)
		}
		return db.pagesRead
	}
	if short, long := pages(30), pages(300); long > 2*short {
		t.Errorf("appends read %d pages, and %d in a tenth of the chat", long, short)
	}
}

func TestAppendsReachLimitOfTerms(t *testing.T) {
	db := newDatabase(t)
	db.create("STOPWORDS 0 SCHEMA t TEXT NOSTEM")
	var b strings.Builder
	for i := range index.EntriesMax - 1 {
		b.WriteString(strconv.Itoa(i) + " ")
	}
	for i, piece := range []string{"", "7 x", "y 8", " z"} {
		b.WriteString(piece)
		db.hset("k", "t", b.String())
		if failed := db.open().Stats().Documents == 0; failed != (i == 3) {
			t.Errorf("after %q, the failure is %v", piece, failed)
		}
	}
}
