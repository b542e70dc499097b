package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// pages are the files with generated blocks.
var pages = []string{"README.md", "docs/internals/benchmarks.md"}

// markedBlock matches a generated block, with the comments around it. The first group is the block's name.
var markedBlock = regexp.MustCompile(`(?s)<!-- figures: ([a-z-]+) -->\n.*?<!-- end of figures -->`)

// A block is a generated part of a page.
type block interface {
	render(reports) (string, error)
}

// fillPages returns the text that each page should have, by its path.
func fillPages(root string) (map[string]string, error) {
	all, err := readReports(filepath.Join(root, reportFolder), suite)
	if err != nil {
		return nil, err
	}
	filled := map[string]string{}
	for _, page := range pages {
		path := filepath.Join(root, page)
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		if filled[path], err = fill(string(text), blocks, all); err != nil {
			return nil, fmt.Errorf("%s: %w", page, err)
		}
	}
	return filled, nil
}

// fill replaces the content of each marked block of a page.
func fill(page string, known map[string]block, all reports) (string, error) {
	var out strings.Builder
	done := 0
	for _, at := range markedBlock.FindAllStringSubmatchIndex(page, -1) {
		name := page[at[2]:at[3]]
		b, exists := known[name]
		if !exists {
			return "", fmt.Errorf("there is no block %q", name)
		}
		text, err := b.render(all)
		if err != nil {
			return "", fmt.Errorf("block %s: %w", name, err)
		}
		fmt.Fprintf(&out, "%s<!-- figures: %s -->\n%s<!-- end of figures -->", page[done:at[0]], name, text)
		done = at[1]
	}
	return out.String() + page[done:], nil
}
