package command

import (
	"cmp"
	"slices"
	"sync"

	"redoubt/fsm"
	"redoubt/internal/numeric/geo"
	"redoubt/internal/redis/resp"
)

// geoSearch is a call of GEOSEARCH, GEORADIUS and the like.
type geoSearch struct {
	name                string // as the client wrote it
	modern              bool   // GEOSEARCH or GEOSEARCHSTORE, where options describe the shape
	mayStore            bool   // the options STORE and STOREDIST are allowed
	z                   *fsm.ZSetValue
	shape               geo.Shape
	from, by            bool // the centre and the shape were given
	fromMember, byBox   bool
	withDist, withHash  bool
	withCoord           bool
	any                 bool
	order               int // 1: nearest first, -1: farthest first
	count               int64
	store               []byte // destination key
	destinations        []int  // where options name one; the last one counts
	stores              bool   // there is a destination: the reply is only the number of members
	storeDist, storeAll bool   // storeAll: GEOSEARCHSTORE
	found               fsm.ScoredMembers
	tied                map[float64]float64 // exact distances by score, where estimates are too close to compare
	estimates           bool                // the reply is the number of members that the search would visit
}

// geoPoint is a member that a search has found: its index in geoSearch.found, and its distance.
type geoPoint struct {
	index    int
	distance geo.Estimate
}

const (
	geoPointBytes = 16
	distanceCost  = 5 // see fsm.Txn.AddCost
)

// geoBuffer holds the points of most searches until they are sorted. With COUNT, few of them are needed afterwards.
type geoBuffer [4096]geoPoint

var geoBuffers = sync.Pool{New: func() any { return new(geoBuffer) }}

func cmdGeoSearch(tx *fsm.Txn, args [][]byte) resp.Reply {
	s := geoSearch{modern: true}
	if bad := s.lookup(tx, args[1]); bad.IsError() {
		return bad
	}
	return s.run(tx, args, 2)
}

func geoSearchStore(tx *fsm.Txn, args [][]byte, s geoSearch) resp.Reply {
	s.modern = true
	s.mayStore = false
	s.storeAll = true
	s.store = args[1]
	s.stores = true
	if bad := s.lookup(tx, args[2]); bad.IsError() {
		return bad
	}
	return s.run(tx, args, 3)
}

func georadius(tx *fsm.Txn, args [][]byte, s geoSearch) resp.Reply {
	if bad := s.lookup(tx, args[1]); bad.IsError() {
		return bad
	}
	if bad := s.centreAt(args[2:]); bad.IsError() {
		return bad
	}
	if bad := s.circle(args[4:]); bad.IsError() {
		return bad
	}
	return s.run(tx, args, 6)
}

func georadiusByMember(tx *fsm.Txn, args [][]byte, s geoSearch) resp.Reply {
	if bad := s.lookup(tx, args[1]); bad.IsError() {
		return bad
	}
	if s.z.Len() > 0 { // without a key Redis does not check the distance either
		if bad := s.centreOf(args[2]); bad.IsError() {
			return bad
		}
		if bad := s.circle(args[3:]); bad.IsError() {
			return bad
		}
	}
	return s.run(tx, args, 5)
}

func (s *geoSearch) lookup(tx *fsm.Txn, key []byte) (bad resp.Reply) {
	s.z, bad = lookupZSet(tx, key)
	return bad
}

func (s *geoSearch) centreAt(args [][]byte) (bad resp.Reply) {
	s.shape.Lon, s.shape.Lat, bad = parsePosition(args)
	s.from = true
	return bad
}

func (s *geoSearch) centreOf(member []byte) resp.Reply {
	s.from = true
	s.fromMember = true
	if s.z.Len() == 0 {
		return resp.Reply{}
	}
	score, found := s.z.Score(member)
	if !found {
		return errGeoMember
	}
	s.shape.Lon, s.shape.Lat = geo.Position(score)
	return resp.Reply{}
}

func (s *geoSearch) circle(args [][]byte) (bad resp.Reply) {
	radius, ok := parseDouble(args[0])
	switch {
	case !ok:
		return errGeoRadius
	case radius < 0:
		return errGeoNegative
	}
	s.by = true
	s.shape.Circle = true
	s.shape.Radius = radius
	s.shape.Unit, bad = parseUnit(args[1])
	return bad
}

func (s *geoSearch) box(args [][]byte) (bad resp.Reply) {
	width, widthOK := parseDouble(args[0])
	height, heightOK := parseDouble(args[1])
	switch {
	case !widthOK:
		return errGeoWidth
	case !heightOK:
		return errGeoHeight
	case width < 0 || height < 0:
		return errGeoBox
	}
	s.by = true
	s.byBox = true
	s.shape.Circle = false
	s.shape.Width = width
	s.shape.Height = height
	s.shape.Unit, bad = parseUnit(args[2])
	return bad
}

// run parses the options, which start at args[first], and returns or stores the result.
func (s *geoSearch) run(tx *fsm.Txn, args [][]byte, first int) resp.Reply {
	s.name = string(cString(args[0]))
	if bad := s.options(args, first); bad.IsError() {
		return bad
	}
	if bad := s.check(); bad.IsError() {
		return bad
	}
	if s.estimates {
		return resp.NewInt(s.candidates())
	}
	var points []geoPoint
	gathered := tx.Gather()
	if s.z.Len() > 0 {
		buffer := geoBuffers.Get().(*geoBuffer)
		points = slices.Clone(s.sorted(s.find(tx, &gathered, buffer[:0])))
		geoBuffers.Put(buffer)
	}
	if !s.stores {
		return gathered.Holding(s.reply(points))
	}
	members := s.found.Pick(len(points), func(i int) (index int, score float64) {
		index = points[i].index
		score = s.found.At(index).Score
		if s.storeDist {
			return index, s.shape.Distance(score) / s.shape.Unit
		}
		return index, score
	})
	event := "georadiusstore"
	if s.storeAll {
		event = "geosearchstore"
	}
	return storeZSet(tx, s.store, members, event)
}

// geoRadiusKeys returns the KeysOf of GEORADIUS or GEORADIUSBYMEMBER, whose options begin at this index.
func geoRadiusKeys(first int) func(args [][]byte) []Key {
	ranges := geoStoreKeys(first)
	return func(args [][]byte) []Key {
		s := geoSearch{mayStore: true}
		if bad := s.options(args, first); bad.IsError() {
			return ranges.of(args) // match Redis's keys; the call will be rejected
		}
		keys := []Key{{Index: 1, Flags: ranges[0].Flags}}
		for _, at := range s.destinations {
			keys = append(keys, Key{Index: at, Flags: ranges[1].Flags})
		}
		return keys
	}
}

// options parses the options, which start at args[first].
func (s *geoSearch) options(args [][]byte, first int) resp.Reply {
	for at := first; at < len(args); {
		taken, bad := s.option(args[at:])
		if bad.IsError() {
			return bad
		}
		if s.mayStore && slices.ContainsFunc(geoStores, func(name string) bool { return isOption(args[at], name) }) {
			s.destinations = append(s.destinations, at+1)
		}
		at += taken
	}
	return resp.Reply{}
}

// option parses an option, and returns the number of its words.
func (s *geoSearch) option(args [][]byte) (taken int, bad resp.Reply) {
	is := func(name string, values int) bool { return len(args) > values && isOption(args[0], name) }
	switch {
	case is("WITHDIST", 0):
		s.withDist = true
	case is("WITHHASH", 0):
		s.withHash = true
	case is("WITHCOORD", 0):
		s.withCoord = true
	case is("ANY", 0):
		s.any = true
	case is("ASC", 0):
		s.order = 1
	case is("DESC", 0):
		s.order = -1
	case is("COUNT", 1):
		var ok bool
		s.count, ok = parseInt(args[1])
		if !ok {
			return 0, errNotInteger
		}
		return 2, unless(s.count > 0, errGeoCount)
	case s.mayStore && is("STORE", 1):
		s.store = args[1]
		s.stores = true
		s.storeDist = false
		return 2, bad
	case s.mayStore && is("STOREDIST", 1):
		s.store = args[1]
		s.stores = true
		s.storeDist = true
		return 2, bad
	case s.storeAll && is("STOREDIST", 0):
		s.storeDist = true
	case s.modern:
		return s.shapeOption(args, is)
	default:
		return 0, errSyntax
	}
	return 1, bad
}

// shapeOption parses an option of GEOSEARCH that describes the centre or the shape.
func (s *geoSearch) shapeOption(args [][]byte, is func(name string, values int) bool) (taken int, bad resp.Reply) {
	switch {
	case is("FROMMEMBER", 1) && (s.fromMember || !s.from):
		return 2, s.centreOf(args[1])
	case is("FROMLONLAT", 2) && !s.fromMember:
		return 3, s.centreAt(args[1:])
	case is("BYRADIUS", 2) && !s.byBox:
		return 3, s.circle(args[1:])
	case is("BYBOX", 3) && (s.byBox || !s.by):
		return 4, s.box(args[1:])
	}
	return 0, errSyntax
}

// check returns an error for options that cannot be combined.
func (s *geoSearch) check() resp.Reply {
	switch {
	case s.stores && (s.withDist || s.withHash || s.withCoord):
		option := "STORE option in GEORADIUS"
		if s.storeAll {
			option = "GEOSEARCHSTORE"
		}
		return errorf("%s is not compatible with WITHDIST, WITHHASH and WITHCOORD options", option)
	case s.modern && !s.from:
		return errorf("exactly one of FROMMEMBER or FROMLONLAT can be specified for %s", s.name)
	case s.modern && !s.by:
		return errorf("exactly one of BYRADIUS and BYBOX can be specified for %s", s.name)
	case s.any && s.count == 0:
		return errGeoAny
	}
	return resp.Reply{}
}

// candidates returns the number of members in the boxes around the shape.
func (s *geoSearch) candidates() (count int64) {
	if s.z.Len() == 0 {
		return 0
	}
	for _, box := range s.shape.Boxes() {
		from, to := box.Scores()
		count += s.firstFrom(to) - s.firstFrom(from)
	}
	return count
}

// firstFrom returns the rank of the first member with at least this score.
func (s *geoSearch) firstFrom(score float64) int64 {
	return s.z.First(0, func(m fsm.ScoredMember) bool { return m.Score >= score })
}

// find appends the members within the shape to points, box by box. With ANY it stops as soon as there are enough.
func (s *geoSearch) find(tx *fsm.Txn, gathered *fsm.Gathered, points []geoPoint) []geoPoint {
	enough := func() bool { return s.any && int64(len(points)) >= s.count }
	for _, box := range s.shape.Boxes() {
		if enough() {
			break
		}
		from, to := box.Scores()
		s.z.Ascend(s.firstFrom(from), func(m fsm.ScoredMember) bool {
			if m.Score >= to {
				return false
			}
			tx.AddWork(distanceCost)
			if distance, within := s.shape.Contains(geo.Position(m.Score)); within {
				gathered.Add(geoPointBytes + scoredBytes + int64(len(m.Member)))
				points = append(points, geoPoint{s.found.Len(), distance})
				s.found.Add(m)
			}
			return !enough()
		})
	}
	return points
}

// sorted sorts points as the options say, and applies COUNT.
func (s *geoSearch) sorted(points []geoPoint) []geoPoint {
	if s.order == 0 && s.count > 0 && !s.any {
		s.order = 1
	}
	compare := func(a, b *geoPoint) int { return s.order * s.compare(*a, *b) }
	wanted := len(points)
	if s.count > 0 && s.count < int64(wanted) {
		wanted = int(s.count)
	}
	switch {
	case s.order == 0:
	case wanted == len(points):
		slices.SortStableFunc(points, func(a, b geoPoint) int { return compare(&a, &b) })
	default:
		partialSort(points, 0, wanted-1, compare)
	}
	return points[:wanted]
}

// compare orders two points by their exact distances.
func (s *geoSearch) compare(a, b geoPoint) int {
	lowA, highA := a.distance.Range()
	lowB, highB := b.distance.Range()
	if highA < lowB || highB < lowA {
		return cmp.Compare(a.distance, b.distance)
	}
	scoreA := s.found.At(a.index).Score
	scoreB := s.found.At(b.index).Score
	if scoreA == scoreB {
		return 0
	}
	return cmp.Compare(s.tiedDistance(scoreA), s.tiedDistance(scoreB))
}

// tiedDistance returns an exact distance. It computes each only once, since a sort compares a point many times.
func (s *geoSearch) tiedDistance(score float64) float64 {
	if s.tied == nil {
		s.tied = map[float64]float64{}
	}
	if _, known := s.tied[score]; !known {
		s.tied[score] = s.shape.Distance(score)
	}
	return s.tied[score]
}

// printedDistance returns the distance of a point in the unit of the search, exact in the digits that a reply shows.
func (s *geoSearch) printedDistance(p geoPoint) float64 {
	low, high := p.distance.Range()
	if distanceDigits(low/s.shape.Unit) == distanceDigits(high/s.shape.Unit) {
		return high / s.shape.Unit
	}
	return s.shape.Distance(s.found.At(p.index).Score) / s.shape.Unit
}

// reply returns the members, with the distance, hash and coordinates if the options say so.
func (s *geoSearch) reply(points []geoPoint) resp.Reply {
	return resp.Sequence(resp.Array, len(points), func(i int) resp.Reply {
		m := s.found.At(points[i].index)
		if !s.withDist && !s.withHash && !s.withCoord {
			return resp.NewBulk(m.Member)
		}
		parts := append(make([]resp.Reply, 0, 4), resp.NewBulk(m.Member))
		if s.withDist {
			parts = append(parts, distanceReply(s.printedDistance(points[i])))
		}
		if s.withHash {
			parts = append(parts, resp.NewInt(geo.Truncate(m.Score)))
		}
		if s.withCoord {
			parts = append(parts, positionReply(geo.Position(m.Score)))
		}
		return resp.NewArray(parts)
	})
}
