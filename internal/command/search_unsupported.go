package command

import (
	"strings"

	"redoubt/internal/redis/casing"
	"redoubt/internal/redis/resp"
)

// unsupportedSearch maps unsupported Redis search commands to a suggested alternative.
var unsupportedSearch = map[string]string{
	"FT.ADD": "HSET", "FT.SAFEADD": "HSET", "FT.DEL": "DEL", "FT.GET": "HGETALL", "FT.MGET": "HGETALL",
	"FT.CONFIG": "CONFIG", "FT.DEBUG": "",
	"FT.DICTADD": "", "FT.DICTDEL": "", "FT.DICTDUMP": "", "FT.SPELLCHECK": "",
	"FT._CREATEIFNX": "FT.CREATE", "FT._RESTOREIFNX": "FT.CREATE", "FT._ALTERIFNX": "FT.ALTER",
	"FT._DROPIFX": "FT.DROP", "FT._DROPINDEXIFX": "FT.DROPINDEX",
	"FT._ALIASADDIFNX": "FT.ALIASADD", "FT._ALIASDELIFX": "FT.ALIASDEL",
	"SEARCH.CLUSTERINFO": "", "SEARCH.CLUSTERREFRESH": "", "SEARCH.CLUSTERSET": "",
}

// unknownOrUnsupported is like Unknown, with a clearer message for unsupportedSearch commands and those that Redis
// sends to its shards. It keeps the "unknown command" prefix, which clients use for feature detection.
func unknownOrUnsupported(args [][]byte) resp.Reply {
	name := casing.ToUpper(string(clip(cString(args[0]), quotedMax)))
	instead, listed := unsupportedSearch[name]
	if !listed && !strings.HasPrefix(name, "_FT.") {
		return Unknown(args)
	}
	if instead != "" {
		instead = "; use " + instead
	}
	return errorf("unknown command: %s is not supported%s", name, instead).WithCause(resp.CauseUnknownCommand)
}
