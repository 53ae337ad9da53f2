package command

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"math"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/numeric/geo"
)

// TestDigits computes with random numbers. The sums over all replies and over the state were made on amd64, and have to
// be the same on every CPU: see make arm.
func TestDigits(t *testing.T) {
	m := newFirstMachine(t)
	rnd := rand.New(rand.NewPCG(7, 7))
	number := func(most float64) string {
		return strconv.FormatFloat((rnd.Float64()*2-1)*most*math.Ldexp(1, rnd.IntN(40)-20), 'g', -1, 64)
	}
	degrees := func(most float64) string { return strconv.FormatFloat((rnd.Float64()*2-1)*most, 'g', -1, 64) }
	key := func(prefix string) string { return prefix + strconv.Itoa(rnd.IntN(4)) }
	member := func() string { return strconv.Itoa(rnd.IntN(300)) }
	radius := func() string { return strconv.Itoa(1 + rnd.IntN(20000)) }
	const script = `local a, b = tonumber(ARGV[1]), tonumber(ARGV[2])
local t = {a*b+a, a/b-b, a%b, a^2+b, math.abs(a)^b, math.sin(a)*math.cos(b)+a, math.tan(a), math.exp(b/1e3), math.log(math.abs(a)+1)*b,
 math.log10(math.abs(a)), math.atan2(a,b), math.sinh(b/1e4), math.cosh(b/1e4), math.tanh(a), math.asin(a%1), math.acos(a%1), math.atan(a), math.rad(a)+b,
 math.deg(a)-b, math.random(), math.random(5, 1e6), math.fmod(a,b), math.sqrt(b), bit.tobit(a), bit.bxor(a, b)}
local s = '' for i = 1, #t do s = s .. string.format('%.17g %.3f %d ', t[i], t[i], t[i]) .. struct.pack('dfi8', t[i], t[i], t[i]) end
redis.call('append', KEYS[1], s .. cjson.encode({a, b}) .. cmsgpack.pack(t)) return s`
	sum := fnv.New64a()
	for _, part := range []struct {
		count int
		call  func() []string
	}{
		{600, func() []string { return []string{"ZADD", key("z"), number(1), member()} }},
		{600, func() []string { return []string{"ZINCRBY", key("z"), number(1), member()} }},
		{60, func() []string {
			return []string{"ZUNIONSTORE", key("u"), "3", "z0", "z1", "z2", "WEIGHTS", number(3), number(3), number(3)}
		}},
		{60, func() []string {
			return []string{
				"ZINTERSTORE", key("i"), "2", "z0", "z1", "WEIGHTS", number(3), number(3), "AGGREGATE", "SUM",
			}
		}},
		{600, func() []string { return []string{"GEOADD", key("g"), degrees(180), degrees(85), member()} }},
		{200, func() []string {
			return []string{
				"GEOSEARCHSTORE", key("d"), key("g"), "FROMLONLAT", degrees(180), degrees(85), "BYRADIUS", radius(),
				"km", "STOREDIST",
			}
		}},
		{200, func() []string {
			return []string{
				"GEOSEARCH", key("g"), "FROMLONLAT", degrees(180), degrees(85), "BYBOX", radius(), radius(), "km",
				"WITHDIST", "WITHCOORD", "ASC",
			}
		}},
		{100, func() []string { return []string{"GEODIST", "g0", member(), member(), "mi"} }},
		{600, func() []string { return []string{"INCRBYFLOAT", key("f"), number(1)} }},
		{300, func() []string { return []string{"HINCRBYFLOAT", "h", key("f"), number(1)} }},
		{600, func() []string { return []string{"PFADD", key("p"), number(1), number(1), number(1)} }},
		{100, func() []string { return []string{"PFCOUNT", key("p"), key("p")} }},
		{400, func() []string { return []string{"EVAL", script, "1", key("l"), number(10), number(10)} }},
	} {
		for range part.count {
			sum.Write([]byte(encoded(m.write(part.call()...))))
		}
	}
	if got, state := sum.Sum64(), m.digest(); got != 0xfb0777fbdbb84a64 || state != 0xdf34260ee7349215 {
		t.Errorf("replies %#x, state %#x", got, state)
	}
}

// TestDigitsOfGeoSearches is TestDigits for distances that estimates cannot tell apart: the members lie on a lattice
// around the centre and its antipode, and the shapes end at a member. The sum was made with exact distances alone.
func TestDigitsOfGeoSearches(t *testing.T) {
	m := newFirstMachine(t)
	rnd, sum := rand.New(rand.NewPCG(9, 9)), fnv.New64a()
	for range 40 {
		m.do("DEL g")
		lon := []float64{0, 13.4, 179.9999, -180}[rnd.IntN(4)]
		lat := []float64{0, 52.5, 85.05, -85.05}[rnd.IntN(4)]
		cells := math.Ldexp(1, rnd.IntN(22)-26)
		var scores []float64
		for i := range 100 {
			x := lon + float64(float64(rnd.IntN(7)-3)*cells*360)
			y := lat + float64(float64(rnd.IntN(7)-3)*cells*2*geo.LatitudeMax)
			if i%10 == 9 {
				x, y = x+180, -y
			}
			scores = append(scores, geo.Score(math.Remainder(x, 360), min(max(y, -85.051), 85.051)))
			m.do(fmt.Sprintf("ZADD g %v %d", scores[i], i))
		}
		for range 20 {
			centre := rnd.IntN(len(scores))
			x1, y1 := geo.Position(scores[centre])
			x2, y2 := geo.Position(scores[rnd.IntN(len(scores))])
			shape := fmt.Sprint("BYRADIUS ", cmp.Or(geo.Distance(x1, y1, x2, y2), math.Inf(1)))
			if rnd.IntN(2) == 0 {
				shape = fmt.Sprint("BYBOX ", 2*geo.Distance(x2, y2, x1, y2), " ", 2*geo.LatitudeDistance(y2, y1))
			}
			options := []string{"", "ASC", "DESC", "COUNT 9", "DESC COUNT 30", "ASC COUNT 20 ANY"}[rnd.IntN(6)]
			search := fmt.Sprintf("g FROMMEMBER %d %s m %s", centre, shape, options)
			sum.Write([]byte(m.do("GEOSEARCH " + search + " WITHDIST WITHCOORD")))
			sum.Write([]byte(m.do("GEOSEARCHSTORE d " + search + " STOREDIST")))
			sum.Write(binary.BigEndian.AppendUint64(nil, m.digest()))
		}
	}
	if got := sum.Sum64(); got != 0xf09369f067b09bd1 {
		t.Errorf("replies and states %#x", got)
	}
}

func TestDigitsOfCoordinates(t *testing.T) {
	rnd := rand.New(rand.NewPCG(10, 10))
	around := func(most float64) float64 { return math.Ldexp(float64(rnd.Float64()*2)-1, -rnd.IntN(28)) * most }
	for range 20_000 {
		for _, score := range []float64{geo.Score(around(180), around(geo.LatitudeMax)), around(1 << 65)} {
			lon, lat := geo.Position(score)
			halfway := math.Round(lon*(1<<18)) / (1 << 18) // often has a 5 as its 18th and last digit
			for _, degrees := range []float64{lon, lat, halfway} {
				if got, want := formatCoordinate(degrees), string(formatFloat(big.NewFloat(degrees))); got != want {
					t.Fatalf("score %v: got %s, want %s", score, got, want)
				}
			}
		}
	}
}

// TestDigitsOfJSONAndFilters is TestDigits for the arithmetic and the printing of JSON numbers, and for the sizes and
// bits of Bloom filters.
func TestDigitsOfJSONAndFilters(t *testing.T) {
	m := newMachineWith(t, fsm.Options{Version: gate.Documents}) // the version is part of the state
	rnd, sum := rand.New(rand.NewPCG(8, 8)), fnv.New64a()
	refused := 0
	do := func(call ...string) {
		reply := m.write(call...)
		sum.Write([]byte(encoded(reply)))
		if reply.IsError() {
			refused++
		}
	}
	edges := []string{
		"0", "-0.0", "2", "-3", "0.5", "1e308", "5e-324", "9007199254740993", "-9223372036854775808",
		"18446744073709551615", "1e19",
	}
	number := func(exponents int) string {
		if rnd.IntN(4) == 0 {
			return edges[rnd.IntN(len(edges))]
		}
		return strconv.FormatFloat(math.Ldexp(float64(rnd.Int64()>>10-1<<52), rnd.IntN(2*exponents)-exponents-52), 'g',
			rnd.IntN(20)-1, 64)
	}
	for i := range 300 {
		key := "j" + strconv.Itoa(i)
		do("JSON.SET", key, "$", "["+number(4)+","+number(70)+","+number(1000)+"]")
		do("JSON.NUMINCRBY", key, "$[1:]", number(70))
		do("JSON.NUMMULTBY", key, "$[1]", number(70))
		do("JSON.NUMPOWBY", key, "$[0]", number(4))
		do("JSON.GET", key, "$[?(@>"+number(4)+")]")
		do("JSON.RESP", key)
		do("DUMP", key)
	}
	for i := range 100 {
		key, rate := "f"+strconv.Itoa(i), strconv.FormatFloat(math.Ldexp(rnd.Float64(), -rnd.IntN(40)), 'g', -1, 64)
		do("BF.RESERVE", key, rate, strconv.Itoa(1+rnd.IntN(1<<rnd.IntN(14))), "EXPANSION", strconv.Itoa(1+rnd.IntN(4)))
		items := []string{"BF.MADD", key}
		for range 40 {
			items = append(items, strings.Repeat(number(70), rnd.IntN(4)))
		}
		do(items...)
		do("BF.DEBUG", key)
		do("DUMP", key)
	}
	if got, state := sum.Sum64(), m.digest(); got != 0xcd73a314842a771e ||
		state != 0xb6d7b7e0dd0d59ba || refused > 200 {
		t.Errorf("replies %#x, state %#x, %d errors", got, state, refused)
	}
}
