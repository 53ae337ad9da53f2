package offline

import (
	"cmp"
	"errors"

	"redoubt/fsm"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/oneline"
	"redoubt/internal/storage/engine"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
)

// Description is what the directory of a stopped node holds.
type Description struct {
	Copy       history.Copy // without a Holder
	Membership []byte       // as of the end of the log; nil if unknown
}

// Describe reads a directory, and changes nothing that a start would not change. Damage is reported as Copy.Defect; an
// error means that the directory could not be locked. A directory with a damage mark stays closed unless openSuspect is
// set, because opening it invalidates the mark.
func Describe(opts Options, found datadir.Findings, openSuspect bool) (d Description, _ error) {
	d.Copy = found.Identity.Copy()
	switch {
	case found.Abandoned: // the operator has given up its writes
		return d, nil
	case found.Condition == datadir.Damaged, found.Condition == datadir.Suspect && !openSuspect:
		d.Copy.Defect = found.Damage.Error()
		return d, nil
	case found.Identity.NodeID == 0:
		return d, nil
	}
	dir, err := datadir.Lock(opts.FS, opts.Rand, opts.Root)
	if err != nil {
		return d, err
	}
	s := &Survivor{opts: opts, dir: dir}
	switch read, err := s.openAndDescribe(); {
	case err == nil:
		d = read
	case !errors.Is(err, errBlank):
		d.Copy.Defect = oneline.Error(err).Error()
	}
	return d, s.Close()
}

func (s *Survivor) openAndDescribe() (d Description, err error) {
	defer engine.Catch(&err)
	if err := s.open(); err != nil {
		return d, err
	}
	d.Membership, err = s.lastMembership()
	if err != nil {
		return d, err
	}
	roster, err := raftnode.DecodeRoster(d.Membership)
	stored, _ := s.log.Durable()
	c := s.dir.Identity().Copy()
	c.Timeline = stored
	c.Epochs = roster.Epochs
	if len(c.Epochs) == 0 { // releases up to 0.9.0 store no durable index
		c.Durable = max(c.Durable, s.Committed)
		c.LastWrite = cmp.Or(LastLogged(s.log, stored.Durable, c.Durable), stored.LastWrite)
	}
	c.Term = s.Last.Term
	c.Last = s.Last.Index
	c.Tail = LastLogged(s.log, c.Durable, c.Last)
	c.Incarnations = roster.Incarnations
	c.Halt = s.Halt
	c.Contradicted = s.log.Conflict() != ""
	c.Defect = s.Corrupt
	d.Copy = c
	return d, err
}

// decodeBytes limits the entries that lastMembership reads at once.
const decodeBytes = 16 << 20

// lastMembership applies the log to the membership in the state, which may be much older.
func (s *Survivor) lastMembership() ([]byte, error) {
	pos, meta, err := fsm.Inspect(s.dir.FS(), s.dir.Path(s.state))
	if err != nil {
		return nil, err
	}
	decoder, err := raftnode.NewDecoder(meta)
	if err != nil {
		return nil, err
	}
	for next := pos.Index + 1; next <= s.Last.Index; {
		logged, err := s.log.Entries(next, s.Last.Index+1, decodeBytes)
		if err != nil {
			return nil, err
		}
		entries, err := decoder.Decode(logged)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if e.Meta != nil {
				meta = e.Meta
			}
		}
		next += uint64(len(logged))
	}
	return meta, nil
}

// LastLogged returns the last write among the entries in (after, last], or zero.
func LastLogged(log *raftlog.Log, after, last uint64) history.Write {
	return log.LastWrite(after, last, writeIn)
}

// CopyDirectory is Survivor.Restore for a data directory that the caller has locked.
func CopyDirectory(opts Options, from *datadir.Dir) (err error) {
	defer engine.Catch(&err)
	s := &Survivor{opts: opts, dir: from}
	err = s.open()
	if err == nil {
		_, err = s.Restore(opts)
	}
	if s.log != nil {
		err = errors.Join(err, s.log.Close())
	}
	return err
}
