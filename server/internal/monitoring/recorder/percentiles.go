package recorder

import (
	"errors"
	"math"
	"strconv"
	"strings"

	"redoubt/server/internal/params"
)

// Percentiles returns the percentiles that INFO shows, from 0 to 100.
func (rec *Recorder) Percentiles() []float64 { return *rec.percentiles.Load() }

// SetPercentiles applies a result of CheckPercentiles.
func (rec *Recorder) SetPercentiles(checked string) {
	if list, err := parsePercentiles(checked); err == nil {
		rec.percentiles.Store(&list)
	}
}

// FormatPercentile formats a percentile as Redis does, with up to six digits after the point.
func FormatPercentile(f float64) string {
	return strings.TrimSuffix(strings.TrimRight(strconv.FormatFloat(f, 'f', 6, 64), "0"), ".")
}

// parsePercentiles parses the value of latency-tracking-info-percentiles.
func parsePercentiles(value string) ([]float64, error) {
	list := []float64{}
	for word := range strings.FieldsSeq(value) {
		p, err := strconv.ParseFloat(word, 64)
		switch {
		case err != nil || math.IsNaN(p):
			return nil, errPercentile
		case p < 0 || p > 100:
			return nil, errPercentileRange
		}
		list = append(list, p)
	}
	return list, nil
}

// CheckPercentiles validates a value of latency-tracking-info-percentiles, and returns its normal form.
func CheckPercentiles(value string) (string, error) {
	list, err := parsePercentiles(value)
	words := make([]string, len(list))
	for i, p := range list {
		words[i] = FormatPercentile(p)
	}
	return strings.Join(words, " "), err
}

var (
	errPercentile      = params.RedisError("Invalid latency-tracking-info-percentiles parameters")
	errPercentileRange = errors.New("latency-tracking-info-percentiles parameters should sit between [0.0,100.0]")
)
