package tidy

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

var (
	// link matches the target of a Markdown link or an image, without a title.
	link = regexp.MustCompile(`\]\(([^)\s]+)\)|(?:src|srcset|href)="([^"]+)"`)
	// mention matches a manual page's path, at any depth and with an optional anchor, in non-Markdown files.
	mention = regexp.MustCompile(`\bdocs/[\w/-]+\.md\b(?:#[\w-]+)?`)
	heading = regexp.MustCompile(`(?m)^#+ +(.+?) *$`)
	fenced  = regexp.MustCompile("(?ms)^```.*?^```")
	// testRun matches a command that runs a test.
	testRun = regexp.MustCompile(`go test (?:-tags e2e )?\./([\w/]+) -run '?(\w+)`)
)

// archiveReadme is the README of a release. Its links are relative to the top of the release archive, which
// has the same paths as the repository.
const archiveReadme = "internal/release/README.md"

var linkChecks = []check{
	{"links", checkLinks, []example{
		{
			reject: map[string]string{"a/a.md": "[b](../b.md)\n"},
			reason: "a/a.md links to ../b.md, which does not exist",
			accept: map[string]string{"a/a.md": "[b](../b.md) [c](https://example.org/c.md)\n", "b.md": "text\n"},
		},
		{
			reject: map[string]string{"a.md": "[b](b.md#two-words)\n", "b.md": "# Two `other` words\n"},
			reason: "a.md links to b.md#two-words, but that page has no such heading",
			accept: map[string]string{"a.md": "[b](b.md#two-other-words)\n", "b.md": "# Two `other` words!\n"},
		},
		{
			reject: map[string]string{"a.go": "// Package a: see docs/B.md.\npackage a\n"},
			reason: "a.go names docs/B.md, which does not exist",
			accept: map[string]string{"a.go": "// Package a: see docs/B.md.\npackage a\n", "docs/B.md": "text\n"},
		},
		{
			reject: map[string]string{"a.yml": "url: docs/x/y/a-b.md#old-name\n", "docs/x/y/a-b.md": "# New name\n"},
			reason: "a.yml names docs/x/y/a-b.md#old-name, but that page has no such heading",
			accept: map[string]string{"a.yml": "url: docs/x/y/a-b.md#new-name\n", "docs/x/y/a-b.md": "# New name\n"},
		},
		{
			reject: map[string]string{"a.md": "[b](docs:b.md)\n"},
			reason: "a.md links to docs:b.md, which does not exist",
			accept: map[string]string{"a.md": "[b](mailto:b@example.org)\n"},
		},
	}},
	{"tests in pages", checkTestRuns, []example{
		{
			reject: map[string]string{
				"a.md": "`go test ./b -run TestOld`\n", "b/b_test.go": "package b\nfunc TestNew() {}\n",
			},
			reason: "a.md names TestOld, which package b does not have",
			accept: map[string]string{
				"a.md": "`go test ./b -run New`\n", "b/b_test.go": "package b\nfunc TestNew() {}\n",
			},
		},
	}},
}

// checkTestRuns finds test commands in pages that match no test.
func checkTestRuns(source tree) (problems []string) {
	for _, name := range slices.Sorted(maps.Keys(source.texts)) {
		if path.Ext(name) != ".md" {
			continue
		}
		for _, match := range testRun.FindAllStringSubmatch(source.texts[name], -1) {
			if !hasTest(source, match[1], match[2]) {
				problems = append(problems,
					fmt.Sprintf("%s names %s, which package %s does not have", name, match[2], match[1]))
			}
		}
	}
	return problems
}

func hasTest(source tree, dir, pattern string) bool {
	function := regexp.MustCompile(`(?m)^func (?:Test|Fuzz)?\w*` + pattern)
	return slices.ContainsFunc(source.goFiles, func(file goFile) bool {
		return file.isTest() && file.dir() == dir && function.MatchString(source.texts[file.path])
	})
}

// checkLinks finds broken relative links in pages, and names of missing pages in source, scripts and settings.
func checkLinks(source tree) (problems []string) {
	for _, name := range slices.Sorted(maps.Keys(source.texts)) {
		text := source.texts[name]
		if path.Ext(name) == ".md" {
			dir := path.Dir(name)
			if name == archiveReadme {
				dir = "."
			}
			for _, match := range link.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
				target := match[1] + match[2]
				if fault := deadEnd(source, name, dir, target); fault != "" {
					problems = append(problems, fmt.Sprintf("%s links to %s, %s", name, target, fault))
				}
			}
			continue
		}
		if strings.HasPrefix(name, "test/suites/tidy/") {
			continue // its examples name pages that do not exist
		}
		for _, target := range mention.FindAllString(text, -1) {
			if fault := deadEnd(source, name, ".", target); fault != "" {
				problems = append(problems, fmt.Sprintf("%s names %s, %s", name, target, fault))
			}
		}
	}
	return problems
}

// deadEnd describes what is wrong with a link target, which is relative to dir. It returns "" for a good one.
func deadEnd(source tree, from, dir, target string) string {
	if strings.Contains(target, "://") || strings.HasPrefix(target, "mailto:") {
		return "" // another site
	}
	file, anchor, _ := strings.Cut(target, "#")
	file = path.Join(dir, file)
	if file == dir {
		file = from
	}
	text, ok := source.texts[file]
	if !ok && !hasDirectory(source, file) {
		return "which does not exist"
	}
	if anchor != "" && !slices.Contains(anchors(text), anchor) {
		return "but that page has no such heading"
	}
	return ""
}

func hasDirectory(source tree, dir string) bool {
	for name := range source.texts {
		if strings.HasPrefix(name, dir+"/") {
			return true
		}
	}
	return false
}

// anchors returns the anchors that Git servers generate for the headings of a page.
func anchors(text string) (names []string) {
	for _, match := range heading.FindAllStringSubmatch(text, -1) {
		names = append(names, strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, match[1]))
	}
	return names
}
