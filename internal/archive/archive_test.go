package archive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/storage/atomicfile"
)

const testLine ClusterID = 0xa1

// at returns a time of day, in seconds after the start of a test.
func at(seconds float64) time.Time { return time.UnixMilli(1_800_000_000_000 + int64(seconds*1000)) }

// entry returns an entry without proposals, with a time.
func entry(index uint64, seconds float64) *pb.Entry {
	data := binary.AppendUvarint([]byte{1}, uint64(at(seconds).UnixMilli()))
	return &pb.Entry{Index: new(index), Term: new(uint64(2)), Data: append(data, "the seed"...)}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// fixture is a line in a store in memory.
type fixture struct {
	*testing.T
	store *objectstore.Memory
	w     *Writer
	ids   Identities
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	f := &fixture{T: t, store: &objectstore.Memory{}}
	f.encryptTo()
	return f
}

func (f *fixture) encryptTo(keys ...string) {
	f.w = must(OpenWriter(f.Context(), f.store, Line{Cluster: testLine}, must(ParseRecipients(keys))))
}

// log writes a segment in which entry i has the time i.
func (f *fixture) log(first, last uint64) string {
	var times []float64
	for i := first; i <= last; i++ {
		times = append(times, float64(i))
	}
	return f.logAt(first, times...)
}

func (f *fixture) logAt(first uint64, times ...float64) string {
	var entries []*pb.Entry
	for i, t := range times {
		entries = append(entries, entry(first+uint64(i), t))
	}
	last := first + uint64(len(times)) - 1
	return must(f.w.Append(f.Context(), entries, []Hash{{last, last * 7}})).name(testLine)
}

// checkpoint returns a checkpoint with the time index, whose files have their names as their content.
func checkpoint(index uint64, files ...string) Checkpoint {
	c := Checkpoint{
		FS:     vfs.NewMem(),
		Dir:    "/",
		Index:  index,
		Time:   at(float64(index)),
		Verify: func(vfs.FS, string) error { return nil },
	}
	for _, name := range files {
		must(0, atomicfile.WriteIn(c.FS, "/"+name, []byte(name), func() error { return nil }))
	}
	return c
}

func (f *fixture) base(index uint64, files ...string) (sent int64) {
	f.Helper()
	_, sent, err := f.w.WriteBase(f.Context(), checkpoint(index, files...))
	if err != nil {
		f.Fatal(err)
	}
	return sent
}

func (f *fixture) history() *History {
	return must(must(OpenReader(f.Context(), f.store, f.ids)).History(f.Context(), testLine))
}

func (f *fixture) names(prefix string) (names []string) {
	for o, err := range f.store.List(f.Context(), prefix, "") {
		names = append(names, must(o, err).Name)
	}
	return names
}

// read returns the last index that Read yields in order.
func (f *fixture) read(first, last uint64) (uint64, error) {
	for chunk, err := range f.history().Read(f.Context(), first, last) {
		if err != nil {
			return first - 1, err
		}
		for _, e := range chunk.Entries {
			if e.GetIndex() != first {
				f.Fatalf("got entry %d, want %d", e.GetIndex(), first)
			}
			first++
		}
	}
	return first - 1, nil
}

// download reads all bases.
func (f *fixture) download() error {
	h := f.history()
	for _, b := range h.Bases {
		m, to := must(h.Manifest(f.Context(), b)), vfs.NewMem()
		if err := h.Download(f.Context(), m, to, "/state", func(int64) {}); err != nil {
			return err
		}
		for _, file := range m.Files {
			if got := must(atomicfile.ReadIn(to, "/state/"+file.Name)); string(got) != file.Name {
				f.Errorf("%s has %q", file.Name, got)
			}
		}
	}
	return nil
}

func (f *fixture) content(name string) []byte {
	return must(objectstore.ReadAll(f.Context(), f.store, name))
}

func (f *fixture) put(name string, content []byte) { must(0, put(f.Context(), f.store, name, content)) }

func (f *fixture) wantError(err error, parts ...string) {
	f.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			f.Errorf("got the error %v, want one with %q", err, part)
		}
	}
}

func TestLines(t *testing.T) {
	f := newFixture(t)
	open := func(l Line) error {
		_, err := OpenWriter(t.Context(), f.store, l, Recipients{})
		return err
	}
	for _, stranger := range []Line{{Cluster: 2}, {Cluster: 2, Parent: 3}} {
		if err := open(stranger); !errors.Is(err, ErrUnrelated) {
			t.Errorf("%+v: %v", stranger, err)
		}
	}
	must(0, open(Line{Cluster: 2, Parent: testLine, ParentIndex: 9, Created: at(1)}))
	r := must(OpenReader(t.Context(), f.store, f.ids))
	live := must(r.History(t.Context(), 0))
	if live.Line.Cluster != 2 {
		t.Errorf("the live timeline is %v", live.Line.Cluster)
	}
	_, err := live.BasesFor(12)
	f.wantError(err, "no base snapshot", "--line 00000000000000a1 --before 10")

	must(0, open(Line{Cluster: 3, Parent: testLine, ParentIndex: 5, Created: at(2)}))
	_, err = must(OpenReader(t.Context(), f.store, f.ids)).History(t.Context(), 0)
	f.wantError(err, "several timelines", "--line 00000000000000a1", "restored from index 9")

	f.put(rootName, []byte(`{"format": 2, "founder": []}`))
	_, err = OpenReader(t.Context(), f.store, f.ids)
	if !errors.Is(err, ErrNewer) || !errors.Is(open(Line{Cluster: testLine}), ErrNewer) {
		t.Errorf("a newer format: %v", err)
	}
}

func TestOverlapsGapsAndForks(t *testing.T) {
	f := newFixture(t)
	f.base(3, "a")
	for _, s := range [][2]uint64{{2, 5}, {4, 9}, {6, 7}, {6, 70000}, {70003, 70004}} {
		f.log(s[0], s[1])
	}
	if end := must(f.w.End(t.Context())); !end.EndsWith(entry(70004, 70004)) || end.EndsWith(entry(70004, 1)) {
		t.Errorf("the end is %+v", end)
	}
	got, err := f.read(4, 70004)
	f.wantError(err, "70001-70002 is missing")
	if got != 70000 {
		t.Errorf("read up to %d", got)
	}
	_, err = f.history().BasesFor(70004)
	f.wantError(err, "70001-70002 is missing", "--before 70001")
	f.base(70003, "a")
	if bases := must(f.history().BasesFor(70004)); len(bases) != 1 || bases[0].Index != 70003 {
		t.Errorf("after a gap: %v", bases)
	}
	_, err = f.history().BasesFor(2)
	f.wantError(err, "does not go back", "(index 3) to", "(index 70003) to")

	fork := f.logAt(7, 7, 8.5)
	_, err = f.read(4, 20)
	f.wantError(err, "entry 8 differs", fork)
}

func TestDamagedSegment(t *testing.T) {
	f := newFixture(t)
	first, name := f.log(1, 2), f.log(3, 4)
	good := f.content(name)
	versions := [][]byte{f.content(first), append(bytes.Clone(good), 0)}
	for i := range good {
		flipped := bytes.Clone(good)
		flipped[i] ^= 2
		versions = append(versions, flipped, good[:i])
	}
	for _, content := range versions {
		f.put(name, content)
		got, err := f.read(1, 4)
		f.wantError(err, name+" is damaged")
		if got != 2 || !IsLoss(err) {
			t.Fatalf("read up to %d of %q", got, content)
		}
	}
	f.store.SetFault(func(_ objectstore.Op, n string) error {
		if n == name {
			return io.ErrClosedPipe
		}
		return nil
	})
	if _, err := f.read(1, 4); err == nil || IsLoss(err) {
		t.Errorf("a store that is down: %v", err)
	}
}

func TestIndexAt(t *testing.T) {
	f := newFixture(t)
	f.base(10, "a")
	f.log(9, 20)
	f.logAt(21, 30, 29.9, 31) // a new leader
	f.logAt(24, 100, 200)
	f.logAt(26, 150, 160) // the clocks were set back
	f.logAt(28, 300)
	f.base(400, "a")
	f.log(401, 402)
	for seconds, want := range map[float64]string{
		9.5: "does not go back", 10: "=10", 14.999: "=14", 15: "=15", 25: "=20", 29.95: "=20", 30: "=22",
		99: "=23", 120: "=24",
		155: "--before 25 ", 156: "--before 27 ", 250: "=27", 300: "=28", 350: "29-400 is missing", 400: "=400",
		900: "=402", 1100: "in the future",
	} {
		index, err := f.history().IndexAt(t.Context(), at(seconds), at(1000))
		if got := fmt.Sprint("=", index); err == nil && got != want ||
			err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("at %v: got %s, %v; want %s", seconds, got, err, want)
		}
	}
}

func TestEncryption(t *testing.T) {
	f := newFixture(t)
	old, next := must(age.GenerateHybridIdentity()), must(age.GenerateHybridIdentity())
	f.encryptTo(old.Recipient().String())
	f.log(1, 2)
	f.base(1, "secret")
	if sent := f.base(2, "secret"); sent != 0 {
		t.Errorf("%d bytes were sent again", sent)
	}
	f.encryptTo(next.Recipient().String())
	if f.base(3, "secret") == 0 {
		t.Error("a base for a new key uses a file that the key can't open")
	}
	for _, name := range append(f.names(filesDir(testLine)), f.names(logDir(testLine))...) {
		if content := string(f.content(name)); strings.Contains(content, "secret") ||
			strings.Contains(content, "the seed") {
			t.Errorf("%s is readable", name)
		}
	}
	for _, keys := range [][]string{nil, {next.String()}} {
		f.ids = must(ParseIdentities(keys))
		if _, err := f.read(1, 2); !errors.Is(err, ErrIdentity) || !errors.Is(f.download(), ErrIdentity) {
			t.Errorf("with %d keys: %v", len(keys), err)
		}
	}
	f.ids = must(ParseIdentities([]string{old.String(), "# comment\n" + next.String()}))
	must(f.read(1, 2))
	must(0, f.download())
	file := f.names(filesDir(testLine))[0]
	for good, n := f.content(file), 0; n < len(good); n += 8 {
		f.put(file, good[:n])
		f.wantError(f.download(), file+" is damaged")
	}
	if _, err := ParseRecipients([]string{old.String()}); err == nil || strings.Contains(err.Error(), old.String()) {
		t.Errorf("a private key as a recipient: %v", err)
	}
}

func TestBaseReplacesWhatIsLost(t *testing.T) {
	f := newFixture(t)
	f.base(1, "a", "bb", "ccc")
	first := f.history().Bases[0].name(testLine)
	files := must(f.history().Manifest(t.Context(), f.history().Bases[0])).Files
	must(0, f.store.Delete(t.Context(), filesDir(testLine)+files[0].Object))
	f.put(filesDir(testLine)+files[1].Object, nil)
	if sent := f.base(2, "a", "bb", "ccc"); sent != 3 {
		t.Errorf("%d bytes were sent, want those of two files", sent)
	}
	must(0, f.store.Delete(t.Context(), first))
	must(0, f.download())

	damaged := checkpoint(3, "d")
	damaged.Verify = func(vfs.FS, string) error { return io.ErrNoProgress }
	if _, _, err := f.w.WriteBase(t.Context(), damaged); !errors.Is(err, io.ErrNoProgress) ||
		len(f.history().Bases) != 1 {
		t.Errorf("a damaged table: %v", err)
	}
}

// fill writes three bases, their log, and another line.
func (f *fixture) fill() {
	for i := uint64(1); i <= 3; i++ {
		f.base(i*10, "shared", fmt.Sprint("only", i))
		f.log(i*10+1, i*10+5)
		f.log(i*10+6, i*10+10)
	}
	other := must(OpenWriter(f.Context(), f.store, Line{Cluster: 2, Parent: testLine}, Recipients{}))
	must(other.Append(f.Context(), []*pb.Entry{entry(1, 1)}, nil))
}

// prune removes what no moment from a time on needs.
func (f *fixture) prune(from time.Time) error {
	ctx, v := f.Context(), NewInventory(f.store, testLine)
	if err := v.ListBases(ctx); err != nil {
		return err
	}
	if _, err := v.DropBases(ctx, v.Expired(from)); err != nil {
		return err
	}
	return errors.Join(v.PruneFiles(ctx), v.ListLog(ctx, 0, 0), v.PruneLog(ctx))
}

// TestPrune stops a Prune at each of its requests.
func TestPrune(t *testing.T) {
	f := newFixture(t)
	for stop, done := 0, false; !done; stop++ {
		f.store = &objectstore.Memory{}
		f.encryptTo()
		f.fill()
		requests := 0
		f.store.SetFault(func(objectstore.Op, string) error {
			requests++
			if requests > stop {
				return io.ErrClosedPipe
			}
			return nil
		})
		err := f.prune(at(29))
		done = err == nil
		f.store.SetFault(nil)
		if r := f.history().Ranges(); len(r) != 1 || r[0].From.Index > 20 || r[0].To.Index != 40 ||
			f.download() != nil {
			t.Fatalf("after %d requests: %v, %v", stop, r, f.download())
		}
		must(0, f.prune(at(29)))
		if h := f.history(); len(h.Bases) != 2 || h.Segments[0].First != 16 || len(f.names(filesDir(testLine))) != 3 {
			t.Fatalf("after %d requests and another Prune: %q", stop, f.names(""))
		}
	}
	must(0, f.prune(at(1e6)))
	if r := f.history().Ranges(); r[0].From.Index != 30 || r[0].To.Index != 40 || f.download() != nil ||
		len(f.names(logDir(2))) != 1 {
		t.Errorf("much later: %q", f.names(""))
	}
}

// TestPruneRacesWithBase lets another node write a base and prune before each request of a WriteBase.
func TestPruneRacesWithBase(t *testing.T) {
	f := newFixture(t)
	for when, raced := 1, true; raced; when++ {
		f.store = &objectstore.Memory{}
		f.encryptTo()
		f.fill()
		requests := 0
		raced = false
		f.store.SetFault(func(objectstore.Op, string) error {
			requests++
			if requests == when {
				raced = true
				_, _, _ = f.w.WriteBase(t.Context(), checkpoint(39, "of another node")) // it may come too late
				must(0, f.prune(at(1e6)))
			}
			return nil
		})
		_, _, err := f.w.WriteBase(t.Context(), checkpoint(40, "shared", "new"))
		f.store.SetFault(nil)
		kept := slices.ContainsFunc(f.history().Bases, func(b Base) bool { return b.Index == 40 })
		if err == nil && !kept || !raced && err != nil || f.download() != nil {
			t.Errorf("before request %d: %v, %v", when, err, f.download())
		}
	}
}

// TestLostLineManifest: a line without a readable manifest is neither overlooked, nor in the way of another line.
func TestLostLineManifest(t *testing.T) {
	f := newFixture(t)
	f.fill()
	f.put("0-notes", nil)
	f.put("docs/notes", nil)
	must(0, f.store.Delete(t.Context(), lineName(2)))
	if lines := must(OpenReader(t.Context(), f.store, f.ids)).Lines(); lines[0].Parent != testLine {
		t.Errorf("with the copy of a manifest, the lines are %+v", lines)
	}
	must(0, f.store.Delete(t.Context(), spareLineName(2)))
	must(0, f.store.Delete(t.Context(), spareLineName(testLine)))
	_, err := must(OpenReader(t.Context(), f.store, f.ids)).History(t.Context(), 0)
	f.wantError(err, "several timelines", "--line 0000000000000002  of unknown age")
	if h := f.history(); h.Fault != nil {
		t.Errorf("the intact line: %v", h.Fault)
	}
	f.put(lineName(testLine), nil)
	r := must(OpenReader(t.Context(), f.store, f.ids))
	for id, end := range map[ClusterID]uint64{2: 1, testLine: 40} {
		if h := must(r.History(t.Context(), id)); len(r.Lines()) != 2 || !IsLoss(h.Fault) || h.End() != end {
			t.Errorf("line %s of %v ends at %d, with the fault %v", id, r.Lines(), h.End(), h.Fault)
		}
	}
}

func TestDamagedHeaderHidesNoWrite(t *testing.T) {
	f := newFixture(t)
	f.w.LastWrite = func() uint64 { return 7 }
	must(0, f.w.RecordEpochs(f.Context(), history.Timeline{Epochs: []history.Epoch{{Term: 2, First: 1}}, Durable: 9}))
	name := f.log(1, 9)
	if got := must(ReadTimeline(f.Context(), f.store, testLine)); got.LastWrite.Index != 7 {
		t.Errorf("an intact segment has the timeline %+v", got)
	}
	intact := f.content(name)
	for _, termAndWrite := range []string{" 2 3\n", " 3 7\n"} {
		f.put(name, bytes.Replace(intact, []byte(" 2 7\n"), []byte(termAndWrite), 1))
		if got := must(ReadTimeline(f.Context(), f.store, testLine)); got.LastWrite.Index != 9 || len(got.Epochs) != 1 {
			t.Errorf("a segment whose header ends with %q has the timeline %+v", termAndWrite, got)
		}
	}
}
