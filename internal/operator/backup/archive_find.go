package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"redoubt"
	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/operator/moment"
	"redoubt/internal/redis/words"
	"redoubt/internal/system/console"
)

// Query holds the user's unparsed criteria for selecting logged calls.
type Query struct {
	Command string
	Key     *string // nil selects no key, since the empty key is valid; a name in double quotes may have escapes
	Since   string  // for moment.Parse
}

// Find prints the logged calls that match a query.
func (a Archive) Find(ctx context.Context, cfg redoubt.Config, what Query) error {
	query, err := what.parse()
	if err != nil {
		return err
	}
	bar := &console.GrowingProgress{Out: a.env().Stderr(), What: "find"}
	return a.inspect(ctx, bar, func(opened *redoubt.Archive) error {
		found := 0
		var printErr error
		err := opened.Find(ctx, cfg, uint64(a.Line), query, func(c redoubt.LoggedCall) bool {
			bar.Clear()
			found++
			if found == 1 {
				fmt.Fprintf(a.env().Stderr(), "%-10s %-*s DB COMMAND\n",
					"INDEX", len(archive.FormatTime(c.Time)), "TIME")
			}
			_, printErr = fmt.Fprintf(a.env().Stdout(), "%-10d %s %-2d %s\n",
				c.Index, archive.FormatTime(c.Time), c.DB, formatCall(c.Args))
			return printErr == nil
		})
		bar.Clear()
		if err == nil && a.Line == 0 && len(opened.Lines()) > 1 {
			fmt.Fprintln(a.env().Stderr(), `Only the live timeline was searched. "redoubt archive list" shows the `+
				"earlier ones, for --line.")
		}
		if err == nil && a.Line == 0 {
			err = a.findInShards(ctx, cfg, query, &found)
		}
		if found > 0 || err != nil {
			return errors.Join(err, printErr)
		}
		fmt.Fprintln(a.env().Stderr(), "No command in the log matches. The log has only writes.")
		ranges, err := opened.Ranges(ctx, uint64(a.Line))
		if len(ranges) > 0 {
			end := ranges[len(ranges)-1].To
			fmt.Fprintf(a.env().Stderr(), "The archive ends with entry %d, at %s. Later writes were not searched.\n",
				end.Index, archive.FormatTime(end.Time))
		}
		return err
	})
}

// findInShards reports the matches in the archives of the other shards. Each logs its part of a flush at its own time,
// and a rewind must precede the earliest. Their indexes mean nothing in this archive, so they go to standard error.
// It adds their number to found.
func (a Archive) findInShards(ctx context.Context, cfg redoubt.Config, query redoubt.ArchiveQuery, found *int) error {
	source, err := a.Source.AsArchive()
	if err != nil {
		return err
	}
	location, err := objectstore.Open(source.Location,
		objectstore.S3Options{Endpoint: source.S3Endpoint, Region: source.S3Region})
	if err != nil {
		return err
	}
	ids, err := archive.ListShards(ctx, location)
	for _, id := range ids {
		source.Location = archive.ShardStore(location, id).String()
		opened, err := redoubt.OpenArchive(ctx, source)
		if err == nil {
			err = opened.Find(ctx, cfg, 0, query, func(c redoubt.LoggedCall) bool {
				fmt.Fprintf(a.env().Stderr(), "Shard %d has %s at %s, in database %d.\n", id, formatCall(c.Args),
					archive.FormatTime(c.Time), c.DB)
				*found++
				return true
			})
		}
		if err != nil {
			fmt.Fprintf(a.env().Stderr(), "Shard %d was not searched: %v\n", id, err)
		}
	}
	return err
}

func (what Query) parse() (q redoubt.ArchiveQuery, err error) {
	q.Command = strings.TrimSpace(strings.ReplaceAll(what.Command, "|", " "))
	if what.Key != nil {
		q.Key = append([]byte{}, *what.Key...)
		if quoted, ok := words.Split(q.Key); ok && len(quoted) == 1 && q.Key[0] == '"' {
			q.Key = append([]byte{}, quoted[0]...)
		}
	}
	if q.Command == "" && q.Key == nil {
		return q, errors.New("say what to find, with --command or --key")
	}
	if what.Since != "" {
		if q.Since, err = moment.Parse(what.Since, time.Now()); err != nil {
			err = fmt.Errorf("--since: %w", err)
		}
	}
	return q, err
}

// The output of find abbreviates calls.
const shownArgs, shownBytes = 10, 100

// formatCall returns a call as one line of ASCII, with the name of its command in upper case.
func formatCall(args [][]byte) string {
	args = slices.Concat([][]byte{bytes.ToUpper(args[0])}, args[1:])
	var shown []string
	for _, arg := range args[:min(len(args), shownArgs)] {
		word := words.QuoteIfNeeded(string(arg[:min(len(arg), shownBytes)]))
		if len(arg) > shownBytes {
			word += fmt.Sprintf("...(%d bytes)", len(arg))
		}
		shown = append(shown, word)
	}
	if len(args) > shownArgs {
		shown = append(shown, fmt.Sprintf("...(%d arguments)", len(args)-1))
	}
	return strings.Join(shown, " ")
}
