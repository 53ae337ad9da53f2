package command

import (
	"bytes"
	"fmt"
	"math"
	"math/bits"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/numeric/geo"
	"redoubt/internal/redis/resp"
)

// geoStores are the options with which GEORADIUS stores what it finds.
var geoStores = []string{"STORE", "STOREDIST"}

var geoCommands = []Spec{
	{
		Name:       "GEOADD",
		Arity:      -5,
		Syntax:     "key [condition: NX | XX] [change=CH] (data: longitude latitude member)...",
		Flags:      Write | DenyOOM,
		Keys:       oneKey(KeyRW | KeyUpdate),
		Category:   CategoryGeo,
		Since:      "3.2.0",
		Complexity: "O(N log M), N members, M of the set",
		Elements:   elementArgs{first: -1, step: -3},
		Summary:    "Adds members with a longitude and a latitude to a geo set, or moves them.",
		Run:        cmdGeoAdd,
	},
	{
		Name:       "GEODIST",
		Arity:      -4,
		Syntax:     "key member1 member2 [unit: M | KM | FT | MI]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryGeo,
		Since:      "3.2.0",
		Complexity: "O(log N), N members",
		Summary:    "Returns the distance of two members of a geo set.",
		Run:        cmdGeoDist,
	},
	{
		Name:       "GEOHASH",
		Arity:      -2,
		Syntax:     "key [member...]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryGeo,
		Since:      "3.2.0",
		Complexity: "O(N log M), N members, M of the set",
		Summary:    "Returns the geohashes of members of a geo set, as text.",
		Run:        cmdGeoHash,
	},
	{
		Name:       "GEOPOS",
		Arity:      -2,
		Syntax:     "key [member...]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryGeo,
		Since:      "3.2.0",
		Complexity: "O(N log M), N members, M of the set",
		Summary:    "Returns the longitudes and latitudes of members of a geo set.",
		Run:        cmdGeoPos,
	},
	{
		Name:  "GEORADIUS",
		Arity: -6,
		Syntax: "key longitude latitude radius (unit: M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] " +
			"[count-block: COUNT count [ANY]] [order: ASC | DESC] [store: " +
			"STORE storekey=key | STOREDIST storedistkey=key]",
		Flags:            Write | DenyOOM | KeyMisses,
		Keys:             geoStoreKeys(6),
		KeysOf:           geoRadiusKeys(6),
		Category:         CategoryGeo,
		Since:            "3.2.0",
		Complexity:       "O(N + log M), N members in the area, M of the set",
		Summary:          "Returns or stores the members of a geo set within a distance of a point.",
		Run:              variant(georadius, geoSearch{mayStore: true}),
		BuildsLargeValue: true,
		BytesNeeded:      geoBytesNeeded(georadius, 1),
		WritesWith:       geoStores,
		Differs:          differsStoredDistance,
		DeprecatedSince:  "6.2.0",
		ReplacedBy:       "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument",
	},
	{
		Name:  "GEORADIUS_RO",
		Arity: -6,
		Syntax: "key longitude latitude radius (unit: M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] " +
			"[count-block: COUNT count [ANY]] [order: ASC | DESC]",
		Flags:           ReadOnly,
		Keys:            oneKey(KeyRO | KeyAccess),
		Category:        CategoryGeo,
		Since:           "3.2.10",
		Complexity:      "O(N + log M), N members in the area, M of the set",
		Summary:         "Returns the members of a geo set within a distance of a point.",
		Run:             variant(georadius, geoSearch{}),
		DeprecatedSince: "6.2.0",
		ReplacedBy:      "`GEOSEARCH` with the `BYRADIUS` argument",
	},
	{
		Name:  "GEORADIUSBYMEMBER",
		Arity: -5,
		Syntax: "key member radius (unit: M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [count-block: COUNT " +
			"count [ANY]] [order: ASC | DESC] [store: STORE storekey=key | STOREDIST storedistkey=key]",
		Flags:            Write | DenyOOM | KeyMisses,
		Keys:             geoStoreKeys(5),
		KeysOf:           geoRadiusKeys(5),
		Category:         CategoryGeo,
		Since:            "3.2.0",
		Complexity:       "O(N + log M), N members in the area, M of the set",
		Summary:          "Returns or stores the members of a geo set within a distance of a member.",
		Run:              variant(georadiusByMember, geoSearch{mayStore: true}),
		BuildsLargeValue: true,
		BytesNeeded:      geoBytesNeeded(georadiusByMember, 1),
		WritesWith:       geoStores,
		Differs:          differsStoredDistance,
		DeprecatedSince:  "6.2.0",
		ReplacedBy:       "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and `FROMMEMBER` arguments",
	},
	{
		Name:  "GEORADIUSBYMEMBER_RO",
		Arity: -5,
		Syntax: "key member radius (unit: M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [count-block: COUNT " +
			"count [ANY]] [order: ASC | DESC]",
		Flags:           ReadOnly,
		Keys:            oneKey(KeyRO | KeyAccess),
		Category:        CategoryGeo,
		Since:           "3.2.10",
		Complexity:      "O(N + log M), N members in the area, M of the set",
		Summary:         "Returns the members of a geo set within a distance of a member.",
		Run:             variant(georadiusByMember, geoSearch{}),
		DeprecatedSince: "6.2.0",
		ReplacedBy:      "`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments",
	},
	{
		Name:  "GEOSEARCH",
		Arity: -7,
		Syntax: "key (from: FROMMEMBER member | FROMLONLAT (longitude latitude)) (by: (circle: BYRADIUS radius " +
			"(unit: M | KM | FT | MI)) | (box: BYBOX width height (unit: M | KM | FT | MI))) [order: ASC | DESC] " +
			"[count-block: COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
		Flags:      ReadOnly,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryGeo,
		Since:      "6.2.0",
		Complexity: "O(N + log M), N members in the area, M of the set",
		Summary:    "Returns the members of a geo set within a circle or a rectangle.",
		Run:        cmdGeoSearch,
	},
	{
		Name:  "GEOSEARCHSTORE",
		Arity: -8,
		Syntax: "destination source (from: FROMMEMBER member | FROMLONLAT (longitude latitude)) (by: (circle: " +
			"BYRADIUS radius (unit: M | KM | FT | MI)) | (box: BYBOX width height (unit: M | KM | FT | MI))) [order: " +
			"ASC | DESC] [count-block: COUNT count [ANY]] [STOREDIST]",
		Flags:            Write | DenyOOM | KeyMisses,
		Keys:             twoKeys(KeyOW|KeyUpdate, KeyRO|KeyAccess),
		Category:         CategoryGeo,
		Since:            "6.2.0",
		Complexity:       "O(N + log M), N members in the area, M of the set",
		Summary:          "Stores the members of a geo set within a circle or a rectangle.",
		Run:              variant(geoSearchStore, geoSearch{}),
		BuildsLargeValue: true,
		BytesNeeded:      geoBytesNeeded(geoSearchStore, 2),
		Differs:          differsStoredDistance,
	},
}

const differsStoredDistance = "Stored distances are rounded correctly so that all nodes agree. The last digit may " +
	"differ."

// Errors of geo commands.
var (
	errGeoUnit     = resp.NewError("ERR unsupported unit provided. please use M, KM, FT, MI")
	errGeoRadius   = resp.NewError("ERR need numeric radius")
	errGeoNegative = resp.NewError("ERR radius cannot be negative")
	errGeoWidth    = resp.NewError("ERR need numeric width")
	errGeoHeight   = resp.NewError("ERR need numeric height")
	errGeoBox      = resp.NewError("ERR height or width cannot be negative")
	errGeoMember   = resp.NewError("ERR could not decode requested zset member")
	errGeoCount    = resp.NewError("ERR COUNT must be > 0")
	errGeoAny      = resp.NewError("ERR the ANY argument requires COUNT argument")
)

// geoStoreKeys returns the keys of GEORADIUS and GEORADIUSBYMEMBER, whose options begin at this index.
func geoStoreKeys(options int) Keys {
	return Keys{
		{Flags: KeyRO | KeyAccess, First: 1, Step: 1},
		{Flags: KeyOW | KeyUpdate, First: options, Step: 1, Keyword: "STORE"},
		{Flags: KeyOW | KeyUpdate, First: options, Step: 1, Keyword: "STOREDIST"},
	}
}

// parsePosition parses a longitude and a latitude.
func parsePosition(args [][]byte) (lon, lat float64, bad resp.Reply) {
	lon, lonOK := parseDouble(args[0])
	lat, latOK := parseDouble(args[1])
	switch {
	case !lonOK || !latOK:
		return 0, 0, errNotFloat
	case lon < -geo.LongitudeMax || lon > geo.LongitudeMax || lat < -geo.LatitudeMax || lat > geo.LatitudeMax:
		return 0, 0, errorf("invalid longitude,latitude pair %s,%s", fixed(lon), fixed(lat))
	}
	return lon, lat, bad
}

// fixed prints a number as C's %f does.
func fixed(f float64) string {
	if math.IsInf(f, 0) {
		return string(resp.AppendDouble(nil, f))
	}
	return strconv.FormatFloat(f, 'f', 6, 64)
}

// parseUnit returns the length of a unit in metres.
func parseUnit(arg []byte) (float64, resp.Reply) {
	for name, metres := range geo.Metres {
		if isOption(arg, name) {
			return metres, resp.Reply{}
		}
	}
	return 0, errGeoUnit
}

func cmdGeoAdd(tx *fsm.Txn, args [][]byte) resp.Reply {
	var o zaddOptions
	first := 2
	for ; first < len(args); first++ {
		if isOption(args[first], "INCR") || isOption(args[first], "GT") || isOption(args[first], "LT") ||
			!o.add(args[first]) {
			break
		}
	}
	words := args[first:]
	if len(words)%3 != 0 || len(words) == 0 || o.nx && o.xx {
		return errSyntax
	}
	members := make([]fsm.ScoredMember, 0, len(words)/3)
	for ; len(words) > 0; words = words[3:] {
		lon, lat, bad := parsePosition(words)
		if bad.IsError() {
			return bad
		}
		members = append(members, fsm.ScoredMember{Member: words[2], Score: geo.Score(lon, lat)})
	}
	return zadd(tx, args[1], members, o)
}

// distanceDigits rounds a distance to ten-thousandths of its unit.
func distanceDigits(distance float64) int64 { return geo.Truncate(math.RoundToEven(distance * 1e4)) }

// distanceReply returns a distance with four digits after the point.
func distanceReply(distance float64) resp.Reply {
	n := distanceDigits(distance)
	magnitude, sign := uint64(n), ""
	if n < 0 {
		magnitude, sign = -magnitude, "-"
	}
	return resp.NewBulkString(fmt.Sprintf("%s%d.%04d", sign, magnitude/1e4, magnitude%1e4))
}

func cmdGeoDist(tx *fsm.Txn, args [][]byte) resp.Reply {
	unit := 1.0
	if len(args) > 5 {
		return errSyntax
	}
	var bad resp.Reply
	if len(args) == 5 {
		unit, bad = parseUnit(args[4])
		if bad.IsError() {
			return bad
		}
	}
	z, bad := lookupZSet(tx, args[1])
	if bad.IsError() {
		return bad
	}
	from, found := z.Score(args[2])
	to, foundTo := z.Score(args[3])
	if !found || !foundTo {
		return resp.Nil
	}
	lon1, lat1 := geo.Position(from)
	lon2, lat2 := geo.Position(to)
	return distanceReply(geo.Distance(lon1, lat1, lon2, lat2) / unit)
}

func cmdGeoHash(tx *fsm.Txn, args [][]byte) resp.Reply {
	return eachPosition(tx, args, resp.Nil, func(lon, lat float64) resp.Reply {
		return resp.NewBulkString(geo.Hash(lon, lat))
	})
}

func cmdGeoPos(tx *fsm.Txn, args [][]byte) resp.Reply {
	return eachPosition(tx, args, resp.NilArray, positionReply)
}

// eachPosition returns an array with the reply of show for each member's position, or the reply none for a member that
// does not exist.
func eachPosition(tx *fsm.Txn, args [][]byte, none resp.Reply, show func(lon, lat float64) resp.Reply) resp.Reply {
	z, bad := lookupZSet(tx, args[1])
	if bad.IsError() {
		return bad
	}
	return resp.ArrayFrom(args[2:], func(member []byte) resp.Reply {
		if score, found := z.Score(member); found {
			return show(geo.Position(score))
		}
		return none
	})
}

// positionReply returns a result of geo.Position.
func positionReply(lon, lat float64) resp.Reply {
	return resp.ArrayOf(resp.NewDoubleText(formatCoordinate(lon)), resp.NewDoubleText(formatCoordinate(lat)))
}

// formatCoordinate is a fast formatFloat for the results of geo.Position, whose fractions fit in 64 bits.
func formatCoordinate(degrees float64) string {
	const scale = 1e17
	whole, fraction := math.Modf(math.Abs(degrees))
	digits, rest := bits.Mul64(uint64(fraction*(1<<64)), scale)
	if rest > 1<<63 || rest == 1<<63 && digits%2 == 1 {
		digits++
	}
	text := make([]byte, 0, 24)
	if degrees < 0 {
		text = append(text, '-')
	}
	text = strconv.AppendUint(text, uint64(whole), 10)
	point := len(text)
	text = strconv.AppendUint(text, scale+digits, 10) // the leading 1 keeps the zeros that follow the point
	text[point] = '.'
	return string(bytes.TrimSuffix(bytes.TrimRight(text, "0"), []byte(".")))
}
