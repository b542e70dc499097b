package tidy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// readSources returns the text of the files that match some patterns, without tests.
func readSources(t *testing.T, patterns ...string) string {
	var text strings.Builder
	for _, pattern := range patterns {
		files, _ := filepath.Glob(filepath.Join(root, pattern))
		if len(files) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		for _, file := range files {
			content, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(file, "_test.go") {
				text.Write(content)
			}
		}
	}
	return text.String()
}

func findAll(pattern, text string) (found []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	return found
}

// Whatever a server stores needs a row in a table of sizing.md, which says what bounds it.
func TestEverythingStoredNamesItsBound(t *testing.T) {
	node := readSources(t, "server/node/*.go", "server/node/*/*.go", "backup/restore.go")
	stored := findAll(`\.Join\("([a-z/]+)"\)`, node)
	for _, name := range findAll(`\.Join\((?:backup\.|datadir\.)?(\w+Folder|ballastName)\)`, node) {
		stored = append(stored, findAll(`\b`+name+` += "(\w+)"`, node)...)
	}
	for _, name := range findAll(`join\(o\.Dir, "(\w+)"\)`, readSources(t, "log/broker/broker.go")) {
		stored = append(stored, "log/"+name)
	}
	stored = append(stored, findAll(`"(__[a-z_]+-?|_schemas)"`, readSources(t, "log/log.go"))...)
	stored = append(stored, findAll(`Topic += "(_\w+)"`, readSources(t, "log/*/*.go", "views/*/*.go", "connectors/*/*.go", "server/node/*.go", "server/node/*/*.go", "sql/*/*.go"))...)

	bounded := map[string]bool{}
	for _, names := range findAll(`(?m)^\| ([^|]+) \| [^|]+ \| [^|]+ \|$`, readSources(t, "docs/operate/sizing.md")) {
		for _, name := range findAll("`([^`*]+)\\*?`", names) {
			bounded[name] = true
		}
	}
	for _, name := range stored {
		if !bounded[name] {
			bounded[name] = true
			t.Errorf("docs/operate/sizing.md does not say what bounds %s", name)
		}
	}
	if len(stored) < 40 {
		t.Errorf("the patterns find only %q", stored)
	}
}
