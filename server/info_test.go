package server

import (
	"os"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/cluster/nodeinfo"
)

// Released fields keep their names, sections and order. New ones may appear between them.
func TestInfoKeepsReleasedFields(t *testing.T) {
	released, err := os.ReadFile("internal/commands/info/testdata/released-fields.txt")
	if err != nil {
		t.Fatal(err)
	}
	s := startServer(t, Config{})
	s.engine.set(func(st *nodeinfo.Status) { st.Archive.State = nodeinfo.ArchiveShipping })
	c := s.dial(t)
	for _, section := range strings.Split(string(released), "# ")[1:] {
		words := strings.Fields(section)
		title := words[0]
		lines := strings.Split(c.call("INFO", title), "\r\n")
		for _, field := range words[1:] {
			i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, field+":") })
			if i < 0 {
				t.Errorf("INFO %s: %s is missing or out of order", title, field)
			}
			lines = lines[i+1:]
		}
	}
}

func TestInfoOfClients(t *testing.T) {
	s := startServer(t, Config{})
	c := s.dial(t)
	c.play(t, []step{{"INFO clients", "pubsub_clients:0\r\n"}})
	s.dial(t).play(t, []step{{"SUBSCRIBE a-long-name", "subscribe"}})
	c.play(t, []step{
		{"INFO clients", "pubsub_clients:1\r\n"}, {"INFO clients", "client_recent_max_input_buffer:37\r\n"},
	})
}
