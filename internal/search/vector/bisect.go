package vector

import (
	"cmp"
	"slices"
)

// BisectRounds is the maximum number of 2-means iterations in Bisect.
const BisectRounds = 6

// Bisect splits four or more vectors into two clusters using 2-means. Each cluster gets at least 30% of them, even if
// all are equal. It returns each cluster's indexes into codes, and its centre.
func (c *Coder) Bisect(codes [][]byte) (groups [2][]int, centres [2][]float64) {
	centres[0] = c.farthest(codes, c.centre(codes...))
	centres[1] = c.farthest(codes, centres[0])
	for range BisectRounds {
		next := c.assign(codes, centres)
		if slices.Equal(next[0], groups[0]) {
			break
		}
		groups = next
		for side, group := range groups {
			members := make([][]byte, len(group))
			for i, place := range group {
				members[i] = codes[place]
			}
			centres[side] = c.centre(members...)
		}
	}
	return groups, centres
}

// centre returns a cluster's representative vector. For inner products it is scaled to the norm of the longest member,
// which a search must not underestimate. Using the norm of the mean would let tight clusters attract the vectors of
// diffuse ones.
func (c *Coder) centre(codes ...[]byte) []float64 {
	mean := c.Mean(codes...)
	if c.Metric != L2 && lengthOf(mean) > 0 {
		normalise[float64](mean)
	}
	if c.Metric != IP {
		return mean
	}
	longest := 0.0
	for _, code := range codes {
		longest = max(longest, headNumber(code, 1))
	}
	return add(make([]float64, len(mean)), longest, mean)
}

func (c *Coder) separations(codes [][]byte, from []float64) []float64 {
	p := c.NewProbe(from)
	all := make([]float64, len(codes))
	for i, code := range codes {
		all[i] = p.Separation(code)
	}
	return all
}

func (c *Coder) farthest(codes [][]byte, from []float64) []float64 {
	all := c.separations(codes, from)
	return c.centre(codes[slices.Index(all, slices.Max(all))])
}

// assign returns the places of the codes for each centre, in ascending order.
func (c *Coder) assign(codes [][]byte, centres [2][]float64) [2][]int {
	margins := plus(c.separations(codes, centres[0]), -1, c.separations(codes, centres[1]))
	places := make([]int, len(codes))
	first := 0
	for i, margin := range margins {
		places[i] = i
		if margin < 0 {
			first++
		}
	}
	slices.SortFunc(places, func(a, b int) int { return cmp.Or(cmp.Compare(margins[a], margins[b]), a-b) })
	least := len(codes) * 3 / 10
	first = min(max(first, least), len(codes)-least)
	slices.Sort(places[:first])
	slices.Sort(places[first:])
	return [2][]int{places[:first], places[first:]}
}
