package restore

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/system/console"
)

// print writes the copies and the choices. isComplete is false if planning has failed.
func (p *planner) print(out io.Writer, rows []row, isComplete bool) {
	for _, sh := range p.shards {
		p.printCopies(out, sh)
	}
	for _, note := range p.notes {
		printLine(out, "%s", note)
		fmt.Fprintln(out)
	}
	if len(rows) == 0 && isComplete {
		printLine(out, "Nothing needs to be recovered. To return to an earlier state, add --at TIME or --from BACKUP.")
	}
	for i, r := range rows {
		p.printRow(out, 'A'+rune(i%26), r)
	}
	if len(rows) > 0 {
		fmt.Fprintf(out, "Nothing was changed. A token works for nodes that start before %s, and may stay set.\n"+
			"Compose takes it as REDOUBT_RECOVERY, and the Helm chart as --set recovery=TOKEN.\n",
			history.FormatTime(p.expires))
	}
}

// printLine prints a line that may contain the words of other nodes or of an object store.
func printLine(out io.Writer, format string, args ...any) {
	fmt.Fprintln(out, console.Printable(nodeinfo.InFlags(fmt.Sprintf(format, args...))))
}

// ofShard names a shard for use after a noun, unless the cluster has only one.
func (s *scene) ofShard(sh *shardScene) string {
	switch {
	case !s.isSharded():
		return ""
	case sh.id == 0:
		return " of the shard at " + sh.members[0].RaftAddr
	}
	return fmt.Sprint(" of shard ", sh.id)
}

func (s *scene) isSharded() bool {
	isShard := func(m member) bool { return m.Shards != nil || m.Shard == 0 }
	return len(s.shards) > 1 || s.shards[0].id > 1 || len(s.archives) > 1 ||
		slices.ContainsFunc(s.shards[0].members, isShard)
}

func (s *scene) printCopies(out io.Writer, sh *shardScene) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	heading := "COPY"
	if sh.id != 0 {
		heading += strings.ToUpper(s.ofShard(sh))
	}
	fmt.Fprintf(table, "%s\tLAST WRITE\tSTATE\n", heading)
	for _, m := range sh.members {
		fmt.Fprintf(table, "%s\t%s\t%s\n", console.Printable(shortName(m.data)), lastWrite(m.data),
			console.Printable(m.describe()))
	}
	for _, head := range sh.archive.Heads {
		fmt.Fprintf(table, "%s\t%s\tin %v\n", shortName(head), lastWrite(head), sh.archive.Store)
	}
	_ = table.Flush() // nothing can be done about a closed output
	for _, addr := range slices.Sorted(maps.Keys(sh.unseen)) {
		printLine(out, "Not seen: %s, which may hold more (%s).", addr, sh.unseen[addr])
	}
	if s.archiveFault != "" && !sh.isCopy() { // no choice for a copy reads the archive
		printLine(out, "Not seen: the archive, which may hold more (%s).", s.archiveFault)
	}
	if sh.foreign.Store != nil {
		owner := ""
		for _, head := range sh.foreign.Heads {
			owner = cmp.Or(owner, head.Installation)
		}
		printLine(out, "The archive %v belongs to the installation %q.", sh.foreign.Store, owner)
		printLine(out, "A separate cluster needs an empty --archive. To restore the original, use its --installation.")
	}
	if !sh.isSilent() && sh.hasUnseenMajority() && !sh.isCopy() {
		fmt.Fprintln(out, "WARNING: the members that were not seen form a majority, and may still be serving. If they "+
			"can return\nwith their data, wait for them. Otherwise make sure that they stay down.")
	}
	fmt.Fprintln(out)
}

func lastWrite(c history.Copy) string {
	switch w := c.Newest(); {
	case w.Index != 0 && c.Defect != "":
		return "at least " + w.String()
	case w.Index != 0 && w.Time == 0: // it precedes the log
		return "up to " + w.String()
	case w.Index != 0:
		return w.String()
	case c.Defect != "":
		return "unknown"
	}
	return "none"
}

func (m member) describe() string {
	switch {
	case m.data.Defect != "":
		return "unusable: " + m.data.Defect
	case m.data.Cluster == 0:
		return "empty"
	case m.isCopy():
		return fmt.Sprintf("belongs to the installation %q", m.data.Installation)
	case m.Copy == nil:
		return "runs an earlier release: upgrade it, because a token needs this one"
	case m.isStopped:
		return "stopped"
	case m.data.Halt != nil:
		return "halted"
	case m.data.Contradicted:
		return "rejects its leader"
	case m.State == inquiry.Bad:
		return "waiting"
	case !m.serves():
		return "no leader"
	case m.Quarantine != nil:
		return "recovered, but not serving yet"
	}
	return "serving"
}

func (p *planner) printRow(out io.Writer, letter rune, r row) {
	var lines []string
	if r.renamedFrom != nil {
		lines = []string{
			fmt.Sprintf("Keep the same cluster, renamed from %q to %q.", *r.renamedFrom, p.installation),
			"Gives up nothing. Do NOT choose this for a copy, which would join the original or write to its archive.",
		}
	}
	var inPlace []string
	builds := false
	for _, o := range r.options {
		lines = append(lines, p.describeOption(o)...)
		builds = builds || o.step.Source.Kind != history.InPlace
		inPlace = append(inPlace, o.step.Members...)
	}
	if builds && r.at == 0 && p.isSharded() {
		lines = append(lines, "Afterwards, send SHARD REPAIR to a recovered node.")
	}
	switch {
	case r.renamedFrom != nil:
		lines = append(lines, "Restart each node with:")
	case !builds:
		lines = append(lines, fmt.Sprintf("Restart only %s with:", strings.Join(inPlace, ", ")))
	case len(r.options) < len(p.shards):
		lines = append(lines, "Stop all nodes of the shards named here, and then start each with:")
	default:
		lines = append(lines, "Stop all nodes, and then start each with:")
	}
	for i := range lines {
		lines[i] = console.Printable(lines[i])
	}
	fmt.Fprintf(out, "%c  %s\n   --recovery %s\n\n", letter, strings.Join(lines, "\n   "), p.choice(r).Token())
}

func (p *planner) describeOption(o option) []string {
	lines := []string{fmt.Sprintf("Keep %s%s%s. Last write: %s.", o.name, p.ofShard(o.shard), o.remark,
		lastWrite(o.keep))}
	switch err := o.shard.checkLongestArchive(); {
	case err != nil:
		lines = append(lines, fmt.Sprintf("WARNING: %v.", err))
	case len(o.losses) > 0:
	case o.step.Consent.Separate: // only the operator can tell a copy from a renamed cluster
		lines = append(lines, "Gives up nothing. It leaves the original cluster and its archive alone.")
	default:
		lines = append(lines, "Recommended: it contains all copies that were seen.")
	}
	for _, l := range o.losses {
		lines = append(lines, "Gives up "+l.describe()+".")
	}
	if o.step.Source.Kind == history.FromArchive && len(o.losses) == 0 && p.at.IsZero() {
		lines = append(lines, "Any later writes had not been archived yet, and are lost.")
	}
	if o.step.Consent.Separate && o.shard.foreign.Store != nil {
		lines = append(lines, "Also change --archive to an empty one, or nothing is archived.")
	}
	isUnnamed := func(line archive.Outline) bool { return line.Owner() == "" }
	if p.installation != "" && slices.ContainsFunc(o.shard.archive.Lines.Heads(), isUnnamed) {
		lines = append(lines, fmt.Sprintf("The archive names no installation, and passes to %q. For a copy, use "+
			"`redoubt restore` instead.", p.installation))
	}
	lines = append(lines, o.notes...)
	for _, m := range o.shard.members {
		if m.FreeBytes != 0 && m.FreeBytes < uint64(o.bytes) {
			lines = append(lines, fmt.Sprintf("WARNING: %s has %s free, and needs at least %s beside its old data.",
				m.RaftAddr, humanize.IBytes(m.FreeBytes), humanize.IBytes(uint64(o.bytes))))
		}
	}
	if len(o.step.Unseen) > 0 && slices.ContainsFunc(o.shard.members, member.isInitial) {
		lines = append(lines, "It serves once a majority of the initial members has started, even on empty disks.")
	}
	return lines
}

func (l loss) describe() string {
	holders := strings.Join(l.holders, ", ")
	if !l.isOpen {
		return fmt.Sprintf("%v (in %s)", l.Gap, holders)
	}
	what := "all writes"
	if l.After.Index != 0 {
		what = fmt.Sprintf("the writes after %v", l.After)
	}
	return fmt.Sprintf("%s, including any made until %s (in %s)", what, history.FormatTime(l.Until.Time), holders)
}
