package exports

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/cluster/gate"
	"redoubt/test/firstrelease"
	"redoubt/test/nodetest"
)

// These files list what release 0.10.0 exports, so that comparing with it needs no git history.
const (
	apiList      = "testdata/api.txt"      // see module.api
	surfaceList  = "testdata/surface.txt"  // see module.surface
	operatorList = "testdata/operator.txt" // see operatorNames
)

// TestListsMatchRelease keeps the lists from being adapted to a change.
func TestListsMatchRelease(t *testing.T) {
	listed := firstrelease.LastBefore(gate.Units)
	sources := listed.Sources(t)
	released := loadModule(t, sources)
	for path, want := range map[string][]string{
		apiList:      promised(released.api(), readList(t, apiList)),
		surfaceList:  slices.Sorted(maps.Keys(released.surface())),
		operatorList: operatorNames(t, sources),
	} {
		if !slices.Equal(readList(t, path), want) {
			t.Errorf("%s is not the list of release %s", path, listed.Name)
		}
	}
}

func TestOperatorNamesOfLastRelease(t *testing.T) {
	now := operatorNames(t, nodetest.Root())
	for _, name := range readList(t, operatorList) {
		if !slices.Contains(now, name) {
			t.Errorf("the %s is gone", name)
		}
	}
}

// operatorNames returns the settings, metrics with their labels, HTTP routes and chart values of a source tree. All but
// the last come from the manual, whose tables of settings and metrics are generated from the code.
func operatorNames(t *testing.T, sources string) []string {
	t.Helper()
	var chart valueSchema
	schema := readFile(t, sources, "deploy/helm/redoubt/values.schema.json")
	if err := json.Unmarshal([]byte(schema), &chart); err != nil {
		t.Fatal(err)
	}
	names := chart.paths("chart value ")
	addTable := func(kind, page, prefix string) {
		firstCell := regexp.MustCompile("(?m)^\\| `" + prefix + "[^|]*")
		cells := firstCell.FindAllString(readReference(t, sources, page), -1)
		if len(cells) == 0 {
			t.Fatalf("the %s reference lists no %s", page, kind)
		}
		for _, name := range regexp.MustCompile("`"+prefix+"[^` ]*").FindAllString(strings.Join(cells, " "), -1) {
			names = append(names, kind+" "+name[1:])
		}
	}
	addTable("setting", "settings", "--")
	addTable("metric", "metrics", "redoubt_")
	addTable("route", "http", "/")
	slices.Sort(names)
	return slices.Compact(names)
}

// readReference returns a reference page from a source tree. Releases up to 0.9.0 keep their pages directly in docs,
// under upper-case names.
func readReference(t *testing.T, sources, page string) string {
	t.Helper()
	dir := filepath.Join(sources, "docs", "reference")
	if _, err := os.Stat(dir); err != nil {
		return readFile(t, sources, "docs", strings.ToUpper(page)+".md")
	}
	return readFile(t, dir, page+".md")
}

// valueSchema is the part of a JSON schema that names values.
type valueSchema struct {
	Properties map[string]valueSchema
}

func (s valueSchema) paths(prefix string) (paths []string) {
	for name, inner := range s.Properties {
		paths = append(paths, prefix+name)
		paths = append(paths, inner.paths(prefix+name+".")...)
	}
	return paths
}

func readList(t *testing.T, path string) []string {
	t.Helper()
	return strings.Split(strings.TrimSuffix(readFile(t, path), "\n"), "\n")
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
