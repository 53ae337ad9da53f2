// Package geo implements Redis-compatible geohash scores and great-circle distances. All results but an Estimate are
// identical on every CPU architecture.
package geo

import (
	"math"
	"strconv"
	"strings"

	"redoubt/internal/numeric/detmath"
)

const (
	// EarthRadius is in metres.
	EarthRadius = 6372797.560856
	// Degree is an angle of one degree in radians.
	Degree = float64(math.Pi) / 180
	// LongitudeMax is the highest longitude.
	LongitudeMax = 180.0
	// LatitudeMax is the highest latitude of a stored position, as in the Mercator projection of web maps.
	LatitudeMax = 85.05112878
)

// Metres maps each distance unit to its length in metres.
var Metres = map[string]float64{"M": 1, "KM": 1000, "FT": 0.3048, "MI": 1609.34}

// Parse parses a longitude and a latitude with a comma or a space between them.
func Parse(position string) (longitude, latitude float64, ok bool) {
	at := strings.IndexAny(position, ", ")
	if at < 0 {
		return 0, 0, false
	}
	longitude, lonErr := strconv.ParseFloat(position[:at], 64)
	latitude, latErr := strconv.ParseFloat(strings.Trim(position[at:], ", "), 64)
	return longitude, latitude, lonErr == nil && latErr == nil && math.Abs(longitude) <= LongitudeMax &&
		math.Abs(latitude) <= LatitudeMax
}

// LatitudeDistance returns the distance of two positions with the same longitude, in metres.
func LatitudeDistance(lat1, lat2 float64) float64 {
	return EarthRadius * math.Abs(float64(lat2*Degree)-float64(lat1*Degree))
}

// Distance returns the distance of two positions in metres, by the haversine formula.
func Distance(lon1, lat1, lon2, lat2 float64) float64 {
	v := detmath.Sin((float64(lon2*Degree) - float64(lon1*Degree)) / 2)
	if v == 0 {
		return LatitudeDistance(lat1, lat2)
	}
	y1 := float64(lat1 * Degree)
	y2 := float64(lat2 * Degree)
	u := detmath.Sin((y2 - y1) / 2)
	a := float64(u*u) + float64(detmath.Cos(y1)*detmath.Cos(y2)*v*v)
	return 2 * EarthRadius * detmath.Asin(math.Sqrt(a))
}
