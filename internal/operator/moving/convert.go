package moving

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/jedib0t/go-pretty/v6/text"

	"redoubt/internal/interop/redisconf"
	"redoubt/internal/operator/location"
	"redoubt/internal/system/osenv"
)

// ConvertRedisConf writes the settings of a node that replaces a Redis server. out is a file, or "-".
func ConvertRedisConf(env *osenv.Env, file, out string) error {
	converted, err := redisconf.Convert(file)
	if err != nil {
		return err
	}
	if printFindings(env.Stderr(), converted.Findings, redisconf.NoEquivalent, redisconf.Blocks) == redisconf.Blocks {
		return fmt.Errorf("%w: nothing was written", errUnsettled)
	}
	if out == "-" {
		if converted.Users != "" {
			return errors.New("users and renamed commands need a second file: name the settings file with --out")
		}
		_, err := fmt.Fprint(env.Stdout(), converted.File(""))
		return err
	}
	aclFile, err := filepath.Abs(out + ".acl")
	if err != nil {
		return err
	}
	if slices.ContainsFunc(converted.Sources,
		func(name string) bool { return isSameFile(name, out) || isSameFile(name, aclFile) }) {
		return errors.New("--out would replace a file of Redis")
	}
	if converted.Users != "" {
		if err := location.PutFile(aclFile, strings.NewReader(converted.Users)); err != nil {
			return err
		}
		fmt.Fprintf(env.Stderr(), "%s has the users\n", aclFile)
	}
	if err := location.PutFile(out, strings.NewReader(converted.File(aclFile))); err != nil {
		return err
	}
	fmt.Fprintf(env.Stderr(), "%s is written, for its owner only: redoubt --config %[1]s\n", out)
	return nil
}

func isSameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

var errUnsettled = errors.New("some lines have to be changed first")

// CheckRedisConf prints how each line of a redis.conf is converted.
func CheckRedisConf(out io.Writer, file string) error {
	converted, err := redisconf.Convert(file)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%s has settings of Redis or Valkey. \"redoubt convert-config\" writes those of a node.\n\n", file)
	switch printFindings(out, converted.Findings, redisconf.Same, redisconf.NotNeeded, redisconf.NoEquivalent,
		redisconf.Blocks) {
	case redisconf.Blocks:
		return errUnsettled
	case redisconf.NoEquivalent:
		return errors.New("some settings have no equivalent; convert-config leaves them out")
	}
	fmt.Fprintln(out, "No setting is without an equivalent.")
	return nil
}

var headings = map[redisconf.Verdict]string{
	redisconf.Same:         "The same meaning here:",
	redisconf.NotNeeded:    "Not needed here:",
	redisconf.NoEquivalent: "No equivalent here:",
	redisconf.Blocks:       "To be changed first, or the node would be less protected or fail to start:",
}

// printFindings prints the findings with these verdicts, and returns the last of the verdicts that had any finding.
func printFindings(out io.Writer, all []redisconf.Finding, verdicts ...redisconf.Verdict) (last redisconf.Verdict) {
	for _, v := range verdicts {
		findings := slices.DeleteFunc(slices.Clone(all), func(f redisconf.Finding) bool { return f.Verdict != v })
		if len(findings) == 0 {
			continue
		}
		last = v
		fmt.Fprintln(out, headings[v])
		if v == redisconf.NotNeeded {
			printByRemark(out, findings)
		} else {
			printEach(out, findings)
		}
		fmt.Fprintln(out)
	}
	return last
}

func printEach(out io.Writer, findings []redisconf.Finding) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, f := range findings {
		if f.Place == "" {
			f.Place = "added"
		}
		if f.Ours != "" && f.Remark != "" {
			f.Remark = "  (" + f.Remark + ")"
		}
		fmt.Fprintf(table, "  %s\t%s\t%s%s\n", f.Place, f.Setting, f.Ours, f.Remark)
	}
	_ = table.Flush()
}

// printByRemark prints each reason once, followed by the settings to which it applies. Most lines of a redis.conf share
// a few reasons.
func printByRemark(out io.Writer, findings []redisconf.Finding) {
	var remarks []string
	names := make(map[string][]string)
	for _, f := range findings {
		if names[f.Remark] == nil {
			remarks = append(remarks, f.Remark)
		}
		if !slices.Contains(names[f.Remark], f.Setting) {
			names[f.Remark] = append(names[f.Remark], f.Setting)
		}
	}
	for _, remark := range remarks {
		fmt.Fprintf(out, "  %s:\n", remark)
		for line := range strings.Lines(text.WrapSoft(strings.Join(names[remark], ", "), 100)) {
			fmt.Fprintln(out, "    "+strings.TrimSpace(line))
		}
	}
}
