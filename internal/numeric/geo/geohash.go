package geo

import (
	"math"

	"redoubt/internal/numeric/detmath"
)

// A position is stored as a score of 52 bits: longitude and latitude are numbers of 26 bits each, whose bits
// alternate. So all positions in a box of a coarser grid form a range of scores.
const (
	stepMax     = 26
	mercatorMax = 20037726.37
)

// Box is a box of the grid with 2^step columns and rows.
type Box struct {
	bits uint64
	step uint
}

// area is a range of degrees.
type area struct{ lonMin, lonMax, latMin, latMax float64 }

var worldArea = area{-LongitudeMax, LongitudeMax, -LatitudeMax, LatitudeMax}

// spreadBits inserts a zero before each bit.
func spreadBits(n uint32) uint64 {
	x := uint64(n)
	x = (x | x<<16) & 0x0000ffff0000ffff
	x = (x | x<<8) & 0x00ff00ff00ff00ff
	x = (x | x<<4) & 0x0f0f0f0f0f0f0f0f
	x = (x | x<<2) & 0x3333333333333333
	return (x | x<<1) & 0x5555555555555555
}

// gatherBits undoes spreadBits.
func gatherBits(x uint64) uint32 {
	x &= 0x5555555555555555
	x = (x | x>>1) & 0x3333333333333333
	x = (x | x>>2) & 0x0f0f0f0f0f0f0f0f
	x = (x | x>>4) & 0x00ff00ff00ff00ff
	x = (x | x>>8) & 0x0000ffff0000ffff
	return uint32(x | x>>16)
}

// box returns the box of a position in this area.
func (a area) box(lon, lat float64, step uint) Box {
	steps := float64(uint64(1) << step)
	x := (lon - a.lonMin) / (a.lonMax - a.lonMin) * steps
	y := (lat - a.latMin) / (a.latMax - a.latMin) * steps
	return Box{spreadBits(uint32(y)) | spreadBits(uint32(x))<<1, step}
}

// area returns the range of degrees of a box.
func (b Box) area() area {
	steps := float64(uint64(1) << b.step)
	at := func(i uint32, low, high float64) float64 { return low + float64(float64(i)/steps*(high-low)) }
	y, x := gatherBits(b.bits), gatherBits(b.bits>>1)
	return area{
		at(x, -LongitudeMax, LongitudeMax), at(x+1, -LongitudeMax, LongitudeMax),
		at(y, -LatitudeMax, LatitudeMax), at(y+1, -LatitudeMax, LatitudeMax),
	}
}

// move returns the box some columns to the east and rows to the north, and wraps around at the edges. As
// in Redis, a position on the eastern or northern edge of the world is in a box beyond the grid until it
// moves.
func (b Box) move(columns, rows int) Box {
	mask := uint32(1)<<b.step - 1
	x, y := gatherBits(b.bits>>1), gatherBits(b.bits)
	if columns != 0 {
		x = uint32(int(x)+columns) & mask
	}
	if rows != 0 {
		y = uint32(int(y)+rows) & mask
	}
	return Box{spreadBits(y) | spreadBits(x)<<1, b.step}
}

// Scores returns the range [from, to) of the scores in a box.
func (b Box) Scores() (from, to float64) {
	shift := 2 * (stepMax - b.step)
	return float64(b.bits << shift), float64((b.bits + 1) << shift)
}

// Score returns the score of a position.
func Score(lon, lat float64) float64 { return float64(worldArea.box(lon, lat, stepMax).bits) }

// Position returns the position of a score, which may be any number.
func Position(score float64) (lon, lat float64) {
	a := Box{scoreBits(score), stepMax}.area()
	lon = (a.lonMin + a.lonMax) / 2
	lat = (a.latMin + a.latMax) / 2
	return min(max(lon, -LongitudeMax), LongitudeMax), min(max(lat, -LatitudeMax), LatitudeMax)
}

// scoreBits converts a score to an unsigned integer, as x86 CPUs do for numbers out of range.
func scoreBits(score float64) uint64 {
	if score < 1<<63 {
		return uint64(Truncate(score))
	}
	return uint64(Truncate(score-1<<63)) ^ 1<<63
}

// Truncate converts a number to an integer. As on x86, numbers out of range become the smallest integer.
func Truncate(f float64) int64 {
	if f >= -1<<63 && f < 1<<63 {
		return int64(f)
	}
	return math.MinInt64
}

// Hash returns the standard geohash of a position, whose grid reaches the poles. The score has no bits
// for the last letter, which is always 0.
func Hash(lon, lat float64) string {
	const alphabet, letters = "0123456789bcdefghjkmnpqrstuvwxyz", 11
	bits := area{-180, 180, -90, 90}.box(lon, lat, stepMax).bits
	text := make([]byte, letters)
	for i := range text {
		if shift := 2*stepMax - 5*(i+1); shift >= 0 {
			text[i] = alphabet[bits>>shift&31]
		} else {
			text[i] = alphabet[0]
		}
	}
	return string(text)
}

// Shape is a circle or a rectangle around a position.
type Shape struct {
	Lon, Lat      float64
	Unit          float64 // in metres
	Circle        bool
	Radius        float64
	Width, Height float64
}

// Contains reports whether a position is within the shape, and if so estimates its distance from the centre.
func (s *Shape) Contains(lon, lat float64) (Estimate, bool) {
	if s.Circle {
		// No distance is less than that of the latitudes, except the NaN of an antipode, which counts as within.
		least, _ := Estimate(LatitudeDistance(lat, s.Lat)).Range()
		if least > s.Radius*s.Unit && math.Abs(lon-s.Lon) < 90 {
			return 0, false
		}
		distance, outside := exceeds(s.Lon, s.Lat, lon, lat, s.Radius*s.Unit)
		return distance, !outside
	}
	if LatitudeDistance(lat, s.Lat) > s.Height*s.Unit/2 {
		return 0, false
	}
	if _, outside := exceeds(lon, lat, s.Lon, lat, s.Width*s.Unit/2); outside {
		return 0, false
	}
	return estimate(s.Lon, s.Lat, lon, lat), true
}

// Distance returns the distance in metres from the centre to the position of a score.
func (s *Shape) Distance(score float64) float64 {
	lon, lat := Position(score)
	return Distance(s.Lon, s.Lat, lon, lat)
}

// bounds returns an area that contains the shape.
func (s *Shape) bounds() area {
	height, width := s.Unit*s.Radius, s.Unit*s.Radius
	if !s.Circle {
		height = s.Unit * (s.Height / 2)
		width = s.Unit * (s.Width / 2)
	}
	lat := height / EarthRadius / Degree
	nearPole := s.Lat + lat // a degree of longitude is shortest on the side of the nearer pole
	if s.Lat < 0 {
		nearPole = s.Lat - lat
	}
	lon := width / EarthRadius / detmath.Cos(nearPole*Degree) / Degree
	return area{s.Lon - lon, s.Lon + lon, s.Lat - lat, s.Lat + lat}
}

// step estimates the finest grid in which a box and its eight neighbours contain the shape.
func (s *Shape) step() uint {
	reach := s.Radius
	if !s.Circle {
		reach = math.Sqrt(float64(s.Width/2*(s.Width/2)) + float64(s.Height/2*(s.Height/2)))
	}
	reach *= s.Unit
	if reach == 0 {
		return stepMax
	}
	step := 1
	for ; reach < mercatorMax; step++ {
		reach *= 2
	}
	step -= 2
	if math.Abs(s.Lat) > 66 {
		step--
	}
	if math.Abs(s.Lat) > 80 {
		step--
	}
	return uint(min(max(step, 1), stepMax))
}

// Boxes returns the boxes that contain the shape, in the order in which Redis searches them: the one of the
// centre, then north, south, east, west, and the corners. Boxes outside the shape are omitted.
func (s *Shape) Boxes() []Box {
	need, step := s.bounds(), s.step()
	centre := worldArea.box(s.Lon, s.Lat, step)
	if step > 1 && (centre.move(0, 1).area().latMax < need.latMax || centre.move(0, -1).area().latMin > need.latMin ||
		centre.move(1, 0).area().lonMax < need.lonMax || centre.move(-1, 0).area().lonMin > need.lonMin) {
		step--
		centre = worldArea.box(s.Lon, s.Lat, step)
	}
	boxes := []Box{centre}
	area := centre.area()
	last := 0
	for _, d := range [][2]int{{0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}} {
		beyond := d[1] < 0 && area.latMin < need.latMin || d[1] > 0 && area.latMax > need.latMax ||
			d[0] < 0 && area.lonMin < need.lonMin || d[0] > 0 && area.lonMax > need.lonMax
		if step >= 2 && beyond {
			continue
		}
		box := centre.move(d[0], d[1])
		if last > 0 && box == boxes[last] { // in a grid of two columns, east is west
			continue
		}
		boxes = append(boxes, box)
		last = len(boxes) - 1
	}
	return boxes
}
