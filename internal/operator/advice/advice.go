// Package advice turns errors into operator-facing messages with a suggested fix, and maps them to exit codes.
package advice

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"redoubt"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/system/fault"
	"redoubt/raftnode"
)

// Stopped marks an error that stopped a node after it had started successfully.
func Stopped(err error) error { return stoppedError{err} }

type stoppedError struct{ error }

func (e stoppedError) Unwrap() error { return e.error }

// ToolError marks an error that does not concern a data directory. It returns nil for nil.
func ToolError(err error) error {
	if err == nil {
		return nil
	}
	return toolError{err}
}

type toolError struct{ error }

func (e toolError) Unwrap() error { return e.error }

// Explain returns the text of an error and what to do about it, on one line.
func Explain(err error) string {
	text := nodeinfo.InFlags(err.Error())
	if remedy := advise(err); remedy != "" {
		return strings.TrimSuffix(text, ".") + "; " + remedy
	}
	return text
}

// advise returns what to do about an error, or "" if the error says enough.
func advise(err error) string {
	if errors.As(err, new(fault.WithRemedy)) {
		return ""
	}
	for _, r := range remedies {
		if !errors.Is(err, r.cause) {
			continue
		}
		if r.ofNode && errors.As(err, new(toolError)) {
			return adviseOnFile(err)
		}
		return r.text
	}
	switch {
	case redisreply.Is(err, redisreply.NoAuth):
		return "log in with REDOUBT_PASSWORD or --password-file, and --user"
	case errors.As(err, new(stoppedError)) && !isRefusedByCluster(err):
		return `start it again; if it stops once more, "redoubt help damage" says how to replace it`
	}
	return ""
}

// adviseOnFile is advise for a file outside the data directory.
func adviseOnFile(err error) string {
	file, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(file, fs.ErrPermission) {
		return ""
	}
	return fmt.Sprintf(`give the user with id %d access by chown or chmod: "namei -l %s" shows who has it now`,
		os.Geteuid(), file.Path)
}

// isRefusedByCluster reports whether the other nodes do not admit this one. Such errors name their own remedies.
func isRefusedByCluster(err error) bool {
	return isPermanent(err) || errors.As(err, new(*redoubt.ReplacedError)) || errors.As(err, new(*raftnode.WipedError))
}
