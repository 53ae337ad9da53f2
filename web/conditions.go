package web

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// etag returns the ETag for a version of a key.
func etag(version uint64) string { return `"` + strconv.FormatUint(version, 10) + `"` }

// conditions are the headers If-Match and If-None-Match of a write. They refer to the version of the key.
type conditions struct{ match, noneMatch tags }

// tags are the ETags of one conditional header. The zero value means that the header is absent.
type tags struct {
	any  bool // *
	list []string
}

// parseConditions parses If-Match and If-None-Match. ok is false if either header is malformed.
func parseConditions(h http.Header) (c conditions, ok bool) {
	var matchOK, noneOK bool
	c.match, matchOK = parseTags(h.Values("If-Match"))
	c.noneMatch, noneOK = parseTags(h.Values("If-None-Match"))
	return c, matchOK && noneOK
}

func parseTags(values []string) (t tags, ok bool) {
	if len(values) == 0 {
		return t, true
	}
	for field := range strings.SplitSeq(strings.Join(values, ","), ",") {
		field = strings.TrimSpace(field)
		opaque := strings.TrimPrefix(field, "W/")
		switch {
		case field == "*":
			t.any = true
		case field == "":
		case len(opaque) < 2 || opaque[0] != '"' || strings.IndexByte(opaque[1:], '"') != len(opaque)-2:
			return t, false
		default:
			t.list = append(t.list, field)
		}
	}
	return t, t.any != (len(t.list) > 0)
}

func (t *tags) given() bool { return t.any || len(t.list) > 0 }

func (c *conditions) none() bool { return !c.match.given() && !c.noneMatch.given() }

// hold reports whether the conditions are met by a key with this version, which is 0 if the key does not exist.
// A weak tag never matches in If-Match, but does in If-None-Match.
func (c *conditions) hold(version uint64) bool {
	if c.match.given() && (version == 0 || !c.match.any && !slices.Contains(c.match.list, etag(version))) {
		return false
	}
	if !c.noneMatch.given() || version == 0 {
		return true
	}
	same := func(tag string) bool { return strings.TrimPrefix(tag, "W/") == etag(version) }
	return !c.noneMatch.any && !slices.ContainsFunc(c.noneMatch.list, same)
}
