package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// event is a line of "go test -json": see "go doc test2json".
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // in seconds
}

type skip struct{ test, message string }

// results are the tests that did not pass. failures also has the packages that failed without a failed test.
type results struct {
	skips    []skip
	failures []string
	// slow has the ends of the top-level tests that took slowSeconds or more, whatever their result.
	slow []event
}

const slowSeconds = 20

// logLine is what t.Log and t.Skip print first.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: (.*)`)

// follow prints the verdict of each package and the output of what failed or never ended, and returns the tests that did not pass.
func follow(events io.Reader, out io.Writer) (found results, err error) {
	pending := map[string]map[string][]string{} // output by package and test
	flush := func(pkg string) {
		for _, test := range slices.Backward(slices.Sorted(maps.Keys(pending[pkg]))) { // the package's own output comes last
			fmt.Fprint(out, strings.Join(pending[pkg][test], ""))
			if test != "" {
				found.failures = append(found.failures, pkg+" "+test+" (did not end)")
			}
		}
		if !slices.ContainsFunc(found.failures, func(f string) bool { return strings.HasPrefix(f, pkg+" ") }) {
			found.failures = append(found.failures, pkg)
		}
		delete(pending, pkg)
	}
	for lines := bufio.NewReader(events); err == nil; {
		var line []byte
		line, err = lines.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) != nil {
			fmt.Fprintf(out, "%s", line)
			continue
		}
		output := pending[e.Package][e.Test]
		switch {
		case e.Action == "build-output":
			fmt.Fprint(out, e.Output)
		case e.Action == "output" && !strings.HasPrefix(e.Output, "=== "):
			if pending[e.Package] == nil {
				pending[e.Package] = map[string][]string{}
			}
			pending[e.Package][e.Test] = append(output, e.Output)
		case e.Action != "pass" && e.Action != "fail" && e.Action != "skip":
		case e.Test == "" && e.Action == "fail":
			flush(e.Package)
		case e.Test == "":
			fmt.Fprint(out, strings.Join(output[max(len(output)-1, 0):], ""))
			delete(pending, e.Package)
		default:
			if e.Action == "fail" {
				found.failures = append(found.failures, e.Package+" "+e.Test)
				fmt.Fprint(out, strings.Join(output, ""))
			} else if e.Action == "skip" {
				found.skips = append(found.skips, skip{e.Package + " " + e.Test, lastMessage(output)})
			}
			if e.Elapsed >= slowSeconds && !strings.Contains(e.Test, "/") {
				found.slow = append(found.slow, e)
			}
			delete(pending[e.Package], e.Test)
		}
	}
	for _, pkg := range slices.Sorted(maps.Keys(pending)) {
		flush(pkg)
	}
	if err == io.EOF {
		err = nil
	}
	return found, err
}

func lastMessage(output []string) string {
	for _, line := range slices.Backward(output) {
		if m := logLine.FindStringSubmatch(line); m != nil {
			return m[1]
		}
	}
	return ""
}

// allowance permits the skips whose message matches.
type allowance struct {
	message *regexp.Regexp
	reason  string
}

// parseAllowed reads lines of the form "REGEXP => REASON".
func parseAllowed(text string) (list []allowance, err error) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		pattern, reason, ok := strings.Cut(line, " => ")
		if !ok {
			return nil, fmt.Errorf("%q has no reason", line)
		}
		message, err := regexp.Compile(pattern)
		if err != nil {
			return nil, err
		}
		list = append(list, allowance{message, reason})
	}
	return list, nil
}

// report prints the slow tests, the skips and then the failures, and returns how many skips are not allowed.
func report(out io.Writer, found results, allowed []allowance) (unlisted int) {
	fmt.Fprintf(out, "\n%d tests took %d s or more\n", len(found.slow), slowSeconds)
	for _, e := range slices.SortedFunc(slices.Values(found.slow), func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) }) {
		fmt.Fprintf(out, "  %4.0f s %s %s\n", e.Elapsed, e.Package, e.Test)
	}
	fmt.Fprintf(out, "\n%d tests were skipped\n", len(found.skips))
	for _, s := range found.skips {
		reason := "NOT LISTED"
		if i := slices.IndexFunc(allowed, func(a allowance) bool { return a.message.MatchString(s.message) }); i >= 0 {
			reason = allowed[i].reason
		} else {
			unlisted++
		}
		fmt.Fprintf(out, "  %s: %s [%s]\n", s.test, s.message, reason)
	}
	if len(found.failures) > 0 {
		fmt.Fprintf(out, "\nThese tests failed:\n  %s\n", strings.Join(found.failures, "\n  "))
	}
	return unlisted
}
