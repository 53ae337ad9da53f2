package geo

import "math"

// Estimate is a distance in metres that costs a tenth of Distance. Its last digits depend on the CPU architecture,
// so it may only settle a question that has the same answer throughout its Range.
type Estimate float64

const (
	// maxHaversine excludes the surroundings of the antipode. Up to here, the arc sine magnifies relative errors at
	// most sevenfold.
	maxHaversine = 0.99
	// relativeError is a hundred times what the roundings of both computations can add up to. They begin with the same
	// angles, and then only multiply, or add positive numbers.
	relativeError = 1e-12
	// absoluteError, in metres, covers underflow, and the sine of an angle near pi, whose relative error is larger.
	absoluteError = 1e-7
)

// estimate is Distance with the functions of package math.
func estimate(lon1, lat1, lon2, lat2 float64) Estimate {
	y1 := float64(lat1 * Degree)
	y2 := float64(lat2 * Degree)
	u := math.Sin((y2 - y1) / 2)
	v := math.Sin((float64(lon2*Degree) - float64(lon1*Degree)) / 2)
	a := float64(u*u) + float64(math.Cos(y1)*math.Cos(y2)*v*v)
	if a > maxHaversine {
		return Estimate(Distance(lon1, lat1, lon2, lat2))
	}
	return Estimate(2 * EarthRadius * math.Asin(math.Sqrt(a)))
}

// Range returns bounds of the exact distance. They are NaN if it is, which can happen at the antipode.
func (e Estimate) Range() (low, high float64) {
	return float64(e*(1-relativeError)) - absoluteError, float64(e*(1+relativeError)) + absoluteError
}

// exceeds estimates a distance, and reports whether the exact one is greater than the limit.
func exceeds(lon1, lat1, lon2, lat2, limit float64) (Estimate, bool) {
	e := estimate(lon1, lat1, lon2, lat2)
	low, high := e.Range()
	return e, low > limit || high > limit && Distance(lon1, lat1, lon2, lat2) > limit
}
