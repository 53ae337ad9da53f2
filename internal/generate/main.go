// Command generate rewrites the files that derive from the declarations of settings, commands, alarms and metrics.
// "make generate" runs it in the repository's top directory, and TestFilesAreCurrent fails while a file is stale.
package main

import (
	"fmt"
	"log"
	"os"
	"strings"
)

// generators maps each file to a function that computes its text from the current one.
var generators = map[string]func(old string) (string, error){
	"docs/reference/settings.md":     settingsPage,
	"deploy/redoubt.conf":            exampleConfig,
	"docker-compose.yml":             composeFile,
	"server/parameters_generated.go": configRows,
	"docs/reference/commands.md":     commandsPage,
	"docs/reference/alarms.md":       alarmsPage,
	alertsFile:                       alertRules,
	"docs/reference/metrics.md":      metricsPage,
}

func main() {
	log.SetFlags(0)
	for name := range generators {
		text, stale, err := generate(name)
		if err == nil && stale {
			err = os.WriteFile(name, []byte(text), 0o644)
		}
		if err != nil {
			log.Fatalf("generate %s: %v", name, err)
		}
	}
}

// generate returns the text that a file should have, and whether it has another.
func generate(name string) (text string, stale bool, err error) {
	old, err := os.ReadFile(name)
	if err != nil {
		return "", false, err
	}
	text, err = generators[name](string(old))
	return text, text != string(old), err
}

// replaceBetween replaces the text between two markers.
func replaceBetween(text, begin, end, content string) (string, error) {
	before, rest, _ := strings.Cut(text, begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		return "", fmt.Errorf("the markers %q and %q are missing", begin, end)
	}
	return before + begin + content + end + after, nil
}

// replaceAfter replaces all the text after a marker.
func replaceAfter(text, marker, content string) (string, error) {
	before, _, found := strings.Cut(text, marker)
	if !found {
		return "", fmt.Errorf("the marker %q is missing", marker)
	}
	return before + marker + content, nil
}
