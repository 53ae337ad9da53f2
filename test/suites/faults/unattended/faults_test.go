//go:build e2e

package unattended_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// faults has two entries for each kind of fault. Each function returns when three voters are back.
var faults = []struct {
	name   string
	inject func(*event)
}{
	{"is killed", (*event).kill},
	{"is killed, and again while it starts", (*event).killTwice},
	{"loses its volume", (*event).loseVolume},
	{"loses its volume and its address", (*event).loseVolumeAndAddress},
	{"gets a damaged table while it runs", (*event).damageRunning},
	{"is killed and gets a damaged file", (*event).damageKilled},
	{"gets a new address while it runs", (*event).moveRunning},
	{"is killed and gets a new address", (*event).moveKilled},
}

// event is one fault of one node.
type event struct {
	*cluster
	victim *node
	random *rand.Rand
	before fields // the status of the victim
	begun  time.Time

	lasted   time.Duration // until three voters were back
	harmless bool          // a damage has needed no healing
}

// awaitReturn waits for three voters, and reports whether the victim has returned with a new data directory.
func (e *event) awaitReturn() (healed bool) {
	after := e.awaitVoters()[e.victim.id-1]
	e.lasted = time.Since(e.begun)
	return after["incarnation"] != e.before["incarnation"]
}

func (e *event) awaitResumption() {
	healed := e.awaitReturn()
	if healed {
		e.t.Errorf("%s has given up a sound directory", e.victim.name)
	}
}

func (e *event) kill() {
	e.victim.kill()
	e.victim.start()
	e.awaitResumption()
}

func (e *event) killTwice() {
	e.victim.kill()
	e.victim.start()
	time.Sleep(time.Duration(e.random.IntN(300)) * time.Millisecond)
	e.kill()
}

func (e *event) loseVolume() {
	e.victim.remove()
	e.must(os.RemoveAll(e.victim.volume))
	e.victim.create()
	healed := e.awaitReturn()
	if !healed {
		e.t.Errorf("%s votes under the incarnation of its lost directory", e.victim.name)
	}
}

func (e *event) loseVolumeAndAddress() {
	e.victim.takeNewAddress()
	e.loseVolume()
}

func (e *event) moveRunning() {
	n := e.victim
	e.docker("network", "disconnect", e.name, n.container)
	n.takeNewAddress()
	e.docker("network", "connect", "--alias", n.name, "--ip", n.ip.Load().String(), e.name, n.container)
	e.awaitResumption()
}

func (e *event) moveKilled() {
	e.victim.remove()
	e.victim.takeNewAddress()
	e.victim.create()
	e.awaitResumption()
}

func (e *event) damageRunning() { e.awaitHealing(e.damage("state-*/*.sst")) }

func (e *event) damageKilled() {
	patterns := []string{"state-*/*.sst", "state-*/MANIFEST-*", "log/*.log", "log/MANIFEST-*", "STATE", "NODE"}
	e.victim.kill()
	path := e.damage(patterns[e.random.IntN(len(patterns))])
	e.victim.start()
	e.awaitHealing(path)
}

// damage inverts one bit in a file of the victim, and returns the path of the file.
func (e *event) damage(pattern string) string {
	var file *os.File
	e.await("the node has a file "+pattern, func() (err error) {
		file, err = os.OpenFile(e.chooseFile(pattern), os.O_RDWR, 0)
		return err
	})
	defer file.Close()
	content, err := io.ReadAll(file)
	e.must(err)
	used := max(1, len(bytes.TrimRight(content, "\x00"))) // logs are allocated in advance
	offset := e.random.IntN(used)
	_, err = file.WriteAt([]byte{content[offset] ^ 1}, int64(offset))
	e.must(err)
	e.t.Logf("    %s at byte %d of %d", strings.TrimPrefix(file.Name(), e.dir+"/"), offset, used)
	return file.Name()
}

// chooseFile returns one of the victim's files that match a pattern, with a chance in proportion to its size.
func (e *event) chooseFile(pattern string) (chosen string) {
	names, _ := filepath.Glob(filepath.Join(e.victim.volume, pattern))
	total := int64(0)
	for _, name := range names {
		info, err := os.Stat(name)
		if err != nil || info.Size() == 0 {
			continue
		}
		total += info.Size()
		draw := e.random.Int64N(total)
		if draw < info.Size() {
			chosen = name
		}
	}
	return chosen
}

// awaitHealing waits until the victim has healed, or runs without need of the damaged byte. A table is needed for as
// long as it exists. The other files are read at the start, but may be obsolete or have unused parts.
func (e *event) awaitHealing(path string) {
	e.await("the node has healed or has dropped "+path, func() error {
		_, gone := os.Stat(path)
		e.harmless = !e.awaitReturn()
		if e.harmless && gone == nil && filepath.Ext(path) == ".sst" {
			return errors.New("the node runs with a damaged table")
		}
		return nil
	})
}
