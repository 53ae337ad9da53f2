//go:build e2e

package soak_test

import (
	"bufio"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt/test/partition"
)

// measures are the metrics whose curves are drawn.
var measures = []struct {
	title, metric string
	unit          float64
}{
	{"memory, MB", "process_resident_memory_bytes", 1e6},
	{"open files", "process_open_fds", 1},
	{"free disk, MB", "redoubt_disk_free_bytes", 1e6},
}

const curveWidth = 60

// curves asks all machines for their metrics now and then, and writes them to a file that can be read meanwhile.
type curves struct {
	file    *os.File
	stop    chan struct{}
	stopped chan struct{}
	samples [machines][][]float64 // of each machine, one value for each measure; nil if no node answered
}

// watchNodes measures until report is called.
func watchNodes(t *testing.T) *curves {
	t.Helper()
	file, err := os.Create(filepath.Join(outDir, "curves.csv"))
	if err != nil {
		t.Fatal(err)
	}
	w := &curves{file: file, stop: make(chan struct{}), stopped: make(chan struct{})}
	fmt.Fprint(file, "seconds,machine")
	for _, m := range measures {
		fmt.Fprint(file, ",", m.metric)
	}
	fmt.Fprintln(file)
	go w.run(max(time.Second, *duration/(5*curveWidth)))
	return w
}

func (w *curves) run(interval time.Duration) {
	defer close(w.stopped)
	defer w.file.Close()
	for start := time.Now(); ; {
		for i := range w.samples {
			values := scrape(i + 1)
			w.samples[i] = append(w.samples[i], values)
			if values != nil {
				line := fmt.Sprintf("%.0f,%d", time.Since(start).Seconds(), i+1)
				for _, v := range values {
					line += fmt.Sprintf(",%.0f", v)
				}
				fmt.Fprintln(w.file, line)
			}
		}
		select {
		case <-w.stop:
			return
		case <-time.After(interval):
		}
	}
}

// scrape returns the measures of a machine, or nil.
func scrape(number int) []float64 {
	client := http.Client{Timeout: time.Second}
	reply, err := client.Get("http://" + partition.Host(number) + httpPort + "/metrics")
	if err != nil {
		return nil
	}
	defer reply.Body.Close()
	values := make([]float64, len(measures))
	found := 0
	for lines := bufio.NewScanner(reply.Body); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), " ")
		for i, m := range measures {
			if n, err := strconv.ParseFloat(value, 64); name == m.metric && err == nil {
				values[i] = n
				found++
			}
		}
	}
	if found < len(measures) {
		return nil
	}
	return values
}

// report stops measuring and draws the curves.
func (w *curves) report(diary *diary) {
	close(w.stop)
	<-w.stopped
	for i, measure := range measures {
		lines := measure.title
		for number, samples := range w.samples {
			lines += fmt.Sprintf("\n  machine %d %s", number+1, draw(samples, i, measure.unit))
		}
		diary.note("%s", lines)
	}
}

// draw returns one measure of a machine as a row of blocks between its least and greatest value.
func draw(samples [][]float64, measure int, unit float64) string {
	var columns [curveWidth]float64 // the greatest value of each
	least, greatest := math.Inf(1), 0.0
	for i, values := range samples {
		if values != nil {
			v := values[measure] / unit
			column := &columns[i*curveWidth/len(samples)]
			*column = max(*column, v)
			least, greatest = min(least, v), max(greatest, v)
		}
	}
	if greatest == 0 {
		return "never ran"
	}
	blocks := []rune("▁▂▃▄▅▆▇█")
	curve := ""
	for _, v := range columns {
		if v == 0 {
			curve += " " // no node ran
			continue
		}
		curve += string(blocks[int((v-least)/max(greatest-least, 1)*float64(len(blocks)-1))])
	}
	return fmt.Sprintf("%s %.0f to %.0f", curve, least, greatest)
}
