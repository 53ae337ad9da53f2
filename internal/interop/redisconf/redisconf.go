// Package redisconf translates a Redis or Valkey configuration file into a single-node configuration and reports how
// each line was handled. The result never admits a client that the original server would have rejected.
package redisconf

import (
	"fmt"
	"strings"

	"redoubt/internal/redis/words"
)

// Verdict is the result of translating a line.
type Verdict int

// The verdicts.
const (
	Same         Verdict = iota + 1 // Redoubt has an equivalent setting
	NotNeeded                       // it configures something that Redoubt neither has nor needs
	NoEquivalent                    // unsupported, but the node works without it
	// Blocks means that without the line the node would be less secure or fail to start, or that Redis would reject the
	// line too.
	Blocks
)

// Finding reports the translation of a line. It contains no secrets.
type Finding struct {
	Place   string // "" for an added setting with no original line
	Setting string // its name in the file
	Verdict Verdict
	Ours    string // the Redoubt equivalent
	Remark  string
	// Overridden is set if a later line sets the same option.
	Overridden bool
}

// Conversion is the translation of a file.
type Conversion struct {
	Findings []Finding // in the order of the lines
	Sources  []string  // the files that were read
	Users    string    // the content of an ACL file; "" if none is needed

	settings []string
}

// converter makes a Conversion.
type converter struct {
	Conversion
	lines   []*line
	last    map[string]*line // the effective line for each key
	reading []string         // the include stack
	dir     string           // Redis's working directory; "" for its startup directory
	dropIn  bool             // the result is for ConvertArgs
	onHost  Host
}

// Convert translates a file.
func Convert(file string) (*Conversion, error) {
	c := &converter{}
	if err := c.read(file); err != nil {
		return nil, err
	}
	c.convert()
	return &c.Conversion, nil
}

// convert translates the lines that were read.
func (c *converter) convert() {
	c.last = make(map[string]*line)
	for _, l := range c.lines {
		if l.Verdict != 0 || isRepeated[l.key] {
			continue
		}
		if before := c.last[l.key]; before != nil {
			before.notNeeded("a later line sets it again")
			before.Overridden = true
		}
		c.last[l.key] = l
	}
	if c.dropIn {
		for _, l := range c.lines {
			c.refuseUnsafe(l)
			acceptPersistence(l)
		}
		c.hostSettings()
	}
	c.network()
	c.users()
	for _, l := range c.lines {
		if l.Verdict == 0 {
			c.single(l)
		}
		c.Findings = append(c.Findings, l.Finding)
	}
}

// File returns the settings file. aclFile is where Users is stored.
func (c *Conversion) File(aclFile string) string {
	var text strings.Builder
	fmt.Fprintf(&text, "# Settings of a single node, for redoubt --config, converted from %q.\n", c.Sources[0])
	text.WriteString(
		"# Several nodes need cluster, an address in raft-listen that the others reach, and cluster-secret-file.\n\n")
	for _, s := range c.settings {
		fmt.Fprintln(&text, s)
	}
	if c.Users != "" {
		fmt.Fprintln(&text, setting("aclfile", aclFile))
	}
	for _, f := range c.Findings {
		if f.Verdict == NoEquivalent {
			fmt.Fprintf(&text, "# No equivalent of %s: %s\n", f.Setting, f.Remark)
		}
	}
	return text.String()
}

// setting formats a settings line with a single value, quoting it if necessary.
func setting(name, value string) string {
	if strings.Contains(value, "=") { // our configuration files also accept "name = value"
		return name + " " + words.Quote(value)
	}
	return name + " " + words.QuoteIfNeeded(value)
}

// value returns the value of a single-valued setting, or otherwise if it is unset.
func (c *converter) value(key, otherwise string) string {
	if l := c.last[key]; l != nil {
		return l.Value()
	}
	return otherwise
}

// same writes one line of the new file as the translation of the given original lines. If none of them exists, the line
// is reported as an addition.
func (c *converter) same(ours, remark string, theirs ...*line) {
	c.settings = append(c.settings, ours)
	if strings.HasPrefix(ours, "requirepass ") {
		ours = "requirepass (hidden)"
	}
	found := false
	for _, l := range theirs {
		if l != nil {
			found = true
			l.setVerdict(Same, ours, remark)
		}
	}
	if !found {
		c.lines = append(c.lines, &line{Finding: Finding{Verdict: Same, Ours: ours, Remark: remark}})
	}
}

// setVerdict records a verdict unless the line already has a more severe one.
func (l *line) setVerdict(v Verdict, ours, remark string) {
	if v > l.Verdict {
		l.Verdict = v
		l.Ours = ours
		l.Remark = remark
	}
}

func (l *line) notNeeded(why string)    { l.setVerdict(NotNeeded, "", why) }
func (l *line) noEquivalent(why string) { l.setVerdict(NoEquivalent, "", why) }
func (l *line) blocks(why string)       { l.setVerdict(Blocks, "", why) }
