package monitor

import (
	"context"
	"slices"
	"testing"
)

type fakeClient struct{ text string }

func (c *fakeClient) Push(text []byte) { c.text += string(text) }
func (c *fakeClient) Disconnect(error) { c.text += "(disconnected)" }

func TestSet(t *testing.T) {
	var s Set
	var stays, leaves fakeClient
	s.Add(&stays, true)
	s.Add(&leaves, false)
	s.Show([]byte("a"), false)
	s.Show([]byte("p"), true)
	ctx, cancel := context.WithCancel(t.Context())
	s.ShowTo(ctx, &leaves, []byte("b"))
	cancel()
	s.Remove(&leaves)
	s.ShowTo(ctx, &leaves, []byte("c"))
	s.Show([]byte("d"), false)
	s.DisconnectAll()
	if stays.text != "apd(disconnected)" || leaves.text != "ab" || s.Count() != 1 {
		t.Errorf("got %q and %q, %d clients", stays.text, leaves.text, s.Count())
	}
}

func TestWordsSize(t *testing.T) {
	for c := range 256 {
		args := [][]byte{{byte(c)}, nil}
		if line := AppendWords(nil, args); len(line) != WordsSize(args)+len("\r\n") {
			t.Errorf("%q: the size is given as %d", line, WordsSize(args))
		}
	}
}

func TestFeedForwardsWholeLines(t *testing.T) {
	var shown []string
	begun := 0
	f := feed{
		begun: func() { begun++ },
		show:  func(_ context.Context, lines []byte) { shown = append(shown, string(lines)) },
	}
	for _, part := range []string{"+O", "K\r\n+one\r\n+t", "w", "o\r\n"} {
		_, _ = f.Write([]byte(part))
	}
	if !slices.Equal(shown, []string{"+one\r\n", "+two\r\n"}) || begun != 1 {
		t.Errorf("got %q, begun %d times", shown, begun)
	}
}
