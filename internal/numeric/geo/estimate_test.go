package geo

import (
	"math"
	"math/rand/v2"
	"testing"
)

// randomPair returns two positions, at any scale of distance from each other or from each other's antipode. Many are at
// the edges of the map.
func randomPair(rnd *rand.Rand) (lon1, lat1, lon2, lat2 float64) {
	offset := func(most float64) float64 {
		return float64(rnd.IntN(3)-1) * math.Ldexp(rnd.Float64()*most, -rnd.IntN(1<<rnd.IntN(7)))
	}
	near := func(lon, lat float64) (float64, float64) {
		return math.Remainder(lon+offset(LongitudeMax), 360), min(max(lat+offset(90), -LatitudeMax), LatitudeMax)
	}
	lon1, lat1 = near(float64(rnd.IntN(3)-1)*LongitudeMax, float64(rnd.IntN(3)-1)*LatitudeMax)
	lon2, lat2 = near(lon1, lat1)
	if rnd.IntN(4) == 0 {
		lon2, lat2 = near(lon1+180, -lat1)
	}
	return lon1, lat1, lon2, lat2
}

// Estimates must use only a small part of their range, so that it also holds on other architectures.
func TestEstimateIsClose(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 50_000 {
		lon1, lat1, lon2, lat2 := randomPair(rnd)
		exact, e := Distance(lon1, lat1, lon2, lat2), estimate(lon1, lat1, lon2, lat2)
		low, high := e.Range()
		if math.IsNaN(exact) != math.IsNaN(low) || math.Abs(float64(e)-exact) > (high-low)/200 {
			t.Fatalf("%v,%v to %v,%v: estimated %v, want %v", lon1, lat1, lon2, lat2, e, exact)
		}
	}
}

func TestContainsIsExactAtTheBoundary(t *testing.T) {
	rnd := rand.New(rand.NewPCG(3, 4))
	for range 5000 {
		lon1, lat1, lon2, lat2 := randomPair(rnd)
		direct, across := Distance(lon1, lat1, lon2, lat2), Distance(lon2, lat2, lon1, lat2)
		for _, factor := range []float64{0, 1 - 1e-11, 1 - 0x1p-53, 1, 1 + 0x1p-52, 1 + 1e-11, math.Inf(1)} {
			radius, reach := direct*factor, across*factor
			for s, outside := range map[*Shape]bool{
				{Lon: lon1, Lat: lat1, Unit: 1, Circle: true, Radius: radius}:          direct > radius,
				{Lon: lon1, Lat: lat1, Unit: 1, Width: 2 * reach, Height: math.Inf(1)}: across > reach,
			} {
				if _, within := s.Contains(lon2, lat2); within == outside {
					t.Fatalf("%+v contains %v,%v: %v", *s, lon2, lat2, within)
				}
			}
		}
	}
}
