package aof

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/rdb"
)

// commands encodes calls that are separated by semicolons.
func commands(text string) (data string) {
	for call := range strings.SplitSeq(text, ";") {
		words := strings.Fields(call)
		data += fmt.Sprintf("*%d\r\n", len(words))
		for _, word := range words {
			data += fmt.Sprintf("$%d\r\n%s\r\n", len(word), word)
		}
	}
	return data
}

// dump has the key d, which expired in 1970.
const dump = "REDIS0011\xfd\x01\x00\x00\x00\x00\x01d\x011\xff\x00\x00\x00\x00\x00\x00\x00\x00"

// notes is a Handler that describes what it gets.
type notes []string

func (n *notes) Key(e *rdb.Entry) error {
	v, err := rdb.Parse(e.Value)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("%d %s@%d", e.DB, e.Key, e.ExpireAt)
	switch v.Kind {
	case rdb.String:
		text += " " + string(v.String())
	case rdb.Hash:
		for f := range v.Expiring() {
			text += fmt.Sprintf(" %s@%d", f.Name, f.ExpireAt)
		}
	case rdb.Stream:
		text += fmt.Sprint(" ", v.Len)
		for _, g := range v.Stream.Groups {
			text += fmt.Sprint(" delivered@", g.Pending[0].Delivered)
		}
	}
	*n = append(*n, text)
	return nil
}

func (n *notes) Library(source []byte) error { return n.Command(0, [][]byte{source}) }

func (n *notes) Index(x *rebuild.Index) error { return n.Command(0, x.Commands()[0]) }

func (n *notes) Command(db int, args [][]byte) error {
	*n = append(*n, fmt.Sprintf("%d %s", db, args))
	return nil
}

// write writes files, given by names and contents, and returns their directory.
func write(t *testing.T, pairs ...string) string {
	dir := t.TempDir()
	for pair := range slices.Chunk(pairs, 2) {
		if err := os.WriteFile(filepath.Join(dir, pair[0]), []byte(pair[1]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func read(path string, h Handler) (Ignored, error) {
	files, err := Files(path)
	if err != nil {
		return Ignored{}, err
	}
	return Read(files, h, io.Discard)
}

// TestCutOff cuts a file off at every byte. What is read is whole commands and transactions.
func TestCutOff(t *testing.T) {
	units := []string{
		dump, "#TS:1\r\n", commands("SELECT 3"), commands("SET a 1"), commands("MULTI; INCR a; SELECT 4; INCR b; EXEC"),
	}
	want := []string{
		"[0 d@1000 1]", "[0 d@1000 1]", "[0 d@1000 1]", "[0 d@1000 1 3 [SET a 1]]",
		"[0 d@1000 1 3 [SET a 1] 3 [INCR a] 4 [INCR b]]",
	}
	for i := range units {
		whole, next := strings.Join(units[:i+1], ""), append(units, "*")[i+1]
		for cut := range len(next) {
			var got notes
			ignored, err := read(filepath.Join(write(t, "a.aof", whole+next[:cut]), "a.aof"), &got)
			if err != nil || fmt.Sprint(got) != want[i] || ignored.CutOff != int64(cut) {
				t.Fatalf("%q: %v, %+v, %v", whole+next[:cut], got, ignored, err)
			}
		}
	}
}

func TestFiles(t *testing.T) {
	const manifest = "# a comment\nfile old seq 1 type h\nfile 1 seq 1 type i startoffset 0\nfile \"the base\" seq 2 type b\nfile 2 seq 2 type i\n"
	for want, files := range map[string][]string{
		"[0 d@1000 1 1 [DEL a] 0 [DEL b]]": {"a.manifest", manifest, "the base", dump, "1", commands("SELECT 1; DEL a"),
			"2", commands("DEL b")},
		"[]": {"a.manifest", manifest, "the base", "", "1", "", "2", "",
			"temp-a.manifest", "x"},
		"is not the last file": {"a.manifest", manifest, "the base", dump, "1", commands("MULTI"), "2", ""},
		"no such file":         {"a.manifest", manifest, "the base", dump, "2", ""},
		"damaged after byte 20": {"a.manifest", manifest, "the base", "", "1", "", "2",
			commands("DEL b") + "\x00\x00\x00"},
		"damaged after byte 0": {"a.manifest", manifest, "the base", "*1\r\n$3\r\nMULTI\r\n"},
		"line 1 is damaged":    {"a.manifest", "file ../a seq 1 type b"},
		"names no files":       {"a.manifest", ""},
		"has no manifest":      {"dump.rdb", dump},
		"several manifests":    {"a.manifest", "", "b.manifest", ""},
	} {
		var got notes
		if _, err := read(write(t, files...), &got); err == nil && fmt.Sprint(got) != want ||
			err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v, %v, want %s", got, err, want)
		}
	}
}

// replayed returns what a file leaves, and the commands that were rejected.
func replayed(t *testing.T, content string) (left notes) {
	r, err := NewReplay(t.TempDir(), func(r Refusal) {
		left = append(left, fmt.Sprintf("%s unknown=%v", r.Args[0], r.Unknown))
	})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err = read(filepath.Join(write(t, "a.aof", content), "a.aof"), r); err == nil {
		_, err = r.End()
	}
	if err == nil {
		err = r.Result(&left)
	}
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(left)
	return left
}

// TestReplay has times long past, at which nothing may expire before the end.
func TestReplay(t *testing.T) {
	for calls, want := range map[string]string{
		"INCR d; PERSIST d":             "0 d@0 2",
		"EVAL redis.call('incr','d') 0": "0 d@1000 2",
		"SET d 1 PXAT 9223372036854775807; SET e 1 PXAT 9223372036854775000":                            "0 d@9223372036854775807 1, 0 e@9223372036854775000 1",
		"DEL d; XADD x 1 f v; XADD x MAXLEN = 2 LIMIT 1 2 f v; XADD x 3 f v; XTRIM x MINID = 3 LIMIT 1": "0 x@0 1",
		"SELECT 3; EVAL redis.call('set','a',3)redis.call('select',5)redis.call('set','a',5) 0":         "0 d@1000 1, 3 a@0 3, 5 a@0 5",
		"SELECT 20; SET a 20; SELECT 1; SET a 1":                                                        "0 d@1000 1, 1 a@0 1, 20 a@0 20",
		"INCR d; RENAME d e":                                                                            "0 e@1000 2",
		"SET d 5 PXAT 7; XADD x 1 f v; INCR d; PEXPIREAT d 9 GT":                                        "0 d@9 6, 0 x@0 1",
		"SELECT 40; SET a 1; MOVE a 50; SWAPDB 0 60; FLUSHDB":                                           "50 a@0 1, 60 d@1000 1",
		"PING; CF.ADD d 1; LPUSH d a":                                                                   "0 d@1000 1, CF.ADD unknown=true, LPUSH unknown=false",
		"DEL d; HSET h a 1 b 2; HPEXPIREAT h 5 FIELDS 2 a b; HPERSIST h FIELDS 1 b":                     "0 h@0 a@5 b@0",
		"DEL d; XADD x MAXLEN = 5 IDMP p i 1 f v; XADD x IDMPAUTO p 2 IDMP v; XIDMPRECORD x p i 1":      "0 x@0 2",
		"DEL d; XADD x IDMP p i 1 f v; XADD x IDMP p i MAXLEN ~ 5 * f v; XADD x IDMPAUTO p * f v":       "0 x@0 1",
		"DEL d; XADD x 1 f v; XGROUP CREATE x g 0; PEXPIREAT x 5; XCLAIM x g c 0 1 TIME 4000 FORCE":     "0 x@5 1 delivered@4000",
	} {
		if got := strings.Join(replayed(t, dump+commands(calls)), ", "); got != want {
			t.Errorf("%s: %s, want %s", calls, got, want)
		}
	}
}

// TestReplayOfDurations: they count from the import on.
func TestReplayOfDurations(t *testing.T) {
	before := time.Now().UnixMilli()
	left := replayed(t, commands("SETEX a 100 v; HSETEX h EX 100 FIELDS 1 f v"))
	var key, field int64
	if _, err := fmt.Sscanf(strings.Join(left, ", "), "0 a@%d v, 0 h@0 f@%d", &key, &field); err != nil ||
		key != field || key < before+100_000 || key > time.Now().UnixMilli()+100_000 {
		t.Errorf("%v: %v", left, err)
	}
}

// TestScriptSelectsBorrowedDatabase: database 20 is replayed in database 1, into which the script must not write.
func TestScriptSelectsBorrowedDatabase(t *testing.T) {
	d := newDatabases()
	if _, err := d.place(20, [][]byte{[]byte("EVAL"), []byte("redis.call('set','a',1)"), []byte("0")}); err != nil {
		t.Fatal(err)
	}
	if _, err := d.place(0,
		[][]byte{[]byte("EVAL"), []byte("redis.call('SELECT',1)"), []byte("0")}); err != errScriptSelects {
		t.Error(err)
	}
}

// TestReplayDropsDocuments has more documents than one command indexes or deletes by itself.
func TestReplayDropsDocuments(t *testing.T) {
	var content strings.Builder
	for i := range 20_000 {
		content.WriteString(commands(fmt.Sprintf("HSET h:%d t %[1]d", i)))
	}
	content.WriteString(commands(
		"FT._CREATEIFNX i PREFIX 1 h: SCHEMA t TAG; FT._DROPIFX i; SET h:7 again; FT._CREATEIFNX j SCHEMA n GEO"))
	left := replayed(t, content.String())
	if got, want := strings.Join(left, ", "),
		"0 [FT.CREATE j ON HASH PREFIX 1  SCHEMA n GEO], 0 h:7@0 again"; got != want {
		t.Errorf("got %.300s, want %s", got, want)
	}
}
