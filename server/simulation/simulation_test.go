package simulation

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	seeds     = flag.Int("seeds", 0, "how many seeds to run; 0: the number of make test, or of make check with -short")
	only      = flag.String("only", "", "run only the seeds whose history has this text")
	duration  = flag.Duration("for", 0, "run seeds for so long, and go on after a failure")
	shrinking = flag.Duration("shrink", time.Minute, "how long to shrink a failing history")
	out       = flag.String("out", "", "a directory for each failing history and its trace, which are printed otherwise")
	withOpen  = flag.Bool("open", false, "also generate what meets the faults of testdata/open")
	replayed  = flag.String("history", "", "a file with the history that TestRecordedHistories runs instead of those in testdata")
	repeats   = flag.Int("repeat", 0, "how often TestRecordedHistories runs each history")
)

// make check runs shortSeeds seeds. make test runs plainSeeds, and those up to allSeeds that have something that no earlier seed has.
// make conformance runs allSeeds.
const shortSeeds, plainSeeds, allSeeds = 13, 40, 200

func TestSeeds(t *testing.T) {
	if serveIfWorker(t) {
		return
	}
	count := allSeeds
	if *seeds > 0 {
		count = *seeds
	} else if testing.Short() {
		count = shortSeeds
	}
	w := &worker{}
	began, ran := time.Now(), 0
	missing, committed := listFeatures(), map[string]int{}
	for i := 0; *duration == 0 && i < count && !t.Failed() || time.Since(began) < *duration; i++ {
		seed := *firstSeed + uint64(i)
		h := Generate(seed, *withOpen)
		isNew := missing.removeThoseOf(h) || slices.ContainsFunc(listUncommitted(committed), func(name string) bool {
			return strings.Contains(h.String(), " "+name+"(")
		})
		if !isNew && i >= plainSeeds && *seeds == 0 && *duration == 0 && !testenv.Conformance() || !strings.Contains(h.String(), *only) {
			continue
		}
		ran++
		if *seeds == 1 {
			t.Logf("seed %d:\n%s", seed, h)
		}
		v := w.run(t, h)
		for name, n := range v.Committed {
			committed[name] += n
		}
		if v.Guarantee == "" {
			continue
		}
		h, v = w.shrink(t, h, v)
		report(t, fmt.Sprint("seed-", seed), h, v)
	}
	w.stop()
	t.Logf("%d histories, %.0f in a minute of CPU time; %d were abandoned", ran, float64(ran)/w.cpu.Minutes(), w.abandoned)
	t.Logf("migrations have committed %v", committed)
	isOfMakeTest := count == allSeeds && *firstSeed == 1 && *duration == 0 && *only == ""
	if names := listUncommitted(committed); isOfMakeTest && len(names) > 0 && !t.Failed() {
		t.Errorf("no migration has committed %q", names)
	}
}

// listUncommitted lists the productions that have only been refused or left out so far.
func listUncommitted(committed map[string]int) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(productions)), func(name string) bool { return committed[name] > 0 })
}

func report(t *testing.T, name string, h History, v verdict) {
	t.Helper()
	if *out == "" {
		t.Errorf("%s: %s\n\n%s\n%s", name, v.Message, h, v.Trace)
		return
	}
	path := filepath.Join(*out, name)
	t.Errorf("%s.history: %s", path, v.Message)
	for suffix, text := range map[string]string{".history": h.String(), ".trace": v.Trace + v.Message + "\n"} {
		if err := errors.Join(os.MkdirAll(*out, 0o755), os.WriteFile(path+suffix, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

// shrink returns a short history that violates the same guarantee, with its verdict.
func (w *worker) shrink(t *testing.T, h History, v verdict) (History, verdict) {
	const tries = 2
	deadline := time.Now().Add(*shrinking)
	return Shrink(h, func(shorter History) bool {
		for try := 0; try < tries && time.Now().Before(deadline); try++ {
			if again := w.run(t, shorter); again.Guarantee == v.Guarantee {
				v = again
				return true
			}
		}
		return false
	}), v
}

// Each history in testdata has once shown a fault. make conformance runs them several times, because the scheduler has a part in most faults.
func TestRecordedHistories(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.history")
	if *replayed != "" {
		files = []string{*replayed}
	}
	if len(files) == 0 {
		t.Fatal("there is no history")
	}
	count := cmp.Or(*repeats, int(testenv.Repeats(1, 1, 5)))
	w := &worker{}
	defer w.stop()
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".history")
		t.Run(name, func(t *testing.T) {
			h := readHistory(t, file)
			if v := w.repeat(t, h, count); v.Guarantee != "" {
				h, v = w.shrink(t, h, v)
				report(t, name, h, v)
			} else if *replayed != "" {
				t.Logf("%d runs were abandoned; the last trace:\n%s", w.abandoned, w.stop())
			}
		})
	}
}

func TestNothingGrowsInAYear(t *testing.T) {
	if testing.Short() {
		t.Skip("make test")
	}
	w := &worker{}
	defer w.stop()
	for options, parts := range map[string]int{"": 52, "cluster": 12} {
		if options != "" && !testenv.Conformance() {
			continue
		}
		h := GenerateYear(options, parts)
		if v := w.run(t, h); v.Guarantee != "" {
			report(t, "year"+options, h, v)
		}
	}
}

// Each history in testdata/open shows a fault that is not fixed yet, and that Generate therefore avoids.
func TestOpenFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("make test")
	}
	files, _ := filepath.Glob("testdata/open/*.history")
	w := &worker{}
	defer w.stop()
	for _, file := range files {
		if v := w.repeat(t, readHistory(t, file), 3); v.Guarantee == "" {
			t.Errorf("%s passes: move it to testdata, and let Generate make such histories", file)
		} else {
			t.Logf("%s: %s", file, v.Message)
		}
	}
}

// repeat returns the first failure among several runs of a history.
func (w *worker) repeat(t *testing.T, h History, count int) (v verdict) {
	for i := 0; i < count && v.Guarantee == ""; i++ {
		v = w.run(t, h)
	}
	return v
}

func readHistory(t *testing.T, file string) History {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	h, err := Parse(string(text))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	if unknown := findUnknownWords(h); len(unknown) > 0 {
		t.Fatalf("%s: no seed has words like %q", file, unknown)
	}
	return h
}

// findUnknownWords finds misspellings. Operations ignore the words that they do not know, so a history with one would pass in vain.
func findUnknownWords(h History) (unknown []string) {
	for _, o := range h {
		for _, word := range o.Words {
			if !knownForms()[formOf(word)] {
				unknown = append(unknown, word)
			}
		}
	}
	return unknown
}

var knownForms = sync.OnceValue(func() map[string]bool {
	all := append(GenerateYear("", 3), lastCheck)
	for seed := range uint64(1000) {
		all = append(all, Generate(seed, true)...)
	}
	forms := map[string]bool{}
	for _, o := range all {
		for _, word := range o.Words {
			forms[formOf(word)] = true
		}
	}
	return forms
})

// formOf returns a word without its numbers. The changes of a write have one form, because a write refuses those that it does not know.
func formOf(word string) string {
	name, value, _ := strings.Cut(word, "=")
	if strings.Contains(word, "(") {
		return "()"
	}
	if _, err := strconv.Atoi(value); err == nil {
		return name + "=1"
	}
	if _, err := time.ParseDuration(value); err == nil {
		return name + "=1s"
	}
	return word
}

func TestMisspelledWordsAreFound(t *testing.T) {
	h, err := Parse("setup clustr partitions=7\ncreate closd\ncreate closed\nsleep for=5\nsleep for=1m5s\nsql put(1,1,1)\ncheck topics")
	if got, want := findUnknownWords(h), []string{"clustr", "closd", "for=5"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q (%v), want %q", got, err, want)
	}
}

func TestSeedGivesOneHistoryThatItsTextKeeps(t *testing.T) {
	for seed := range uint64(200) {
		text := Generate(seed, *withOpen).String()
		parsed, err := Parse(text)
		if err != nil || parsed.String() != text || Generate(seed, *withOpen).String() != text {
			t.Fatalf("seed %d gives %s, which reads as %s (%v)", seed, text, parsed, err)
		}
	}
}

func TestSeedsOfMakeTestUseEverything(t *testing.T) {
	missing := listFeatures()
	missing.removeThoseOf(GenerateYear("", 1))
	for seed := range uint64(allSeeds) {
		missing.removeThoseOf(Generate(1+seed, *withOpen))
	}
	for _, text := range missing {
		t.Errorf("no history has %q", text)
	}
}

// features are the texts by which operations, views and changes appear in a history.
type features []string

// removeThoseOf reports whether the history has any of the features.
func (f *features) removeThoseOf(h History) bool {
	text, before := h.String(), len(*f)
	*f = slices.DeleteFunc(*f, func(feature string) bool { return strings.Contains(text, feature) })
	return len(*f) < before
}

func listFeatures() (wanted features) {
	for verb := range operations {
		wanted = append(wanted, "\n"+verb)
	}
	for name, v := range views {
		if !v.open {
			wanted = append(wanted, "create "+name)
		}
	}
	for name := range changes {
		wanted = append(wanted, name+"(")
	}
	for name := range productions {
		wanted = append(wanted, " "+name+"(")
	}
	return wanted
}

func TestShrinkKeepsOnlyWhatTheFailureNeeds(t *testing.T) {
	h := slices.Concat(Generate(1, *withOpen), History{{"sql", []string{"delete(1)", "put(99,1,1)"}}}, Generate(2, *withOpen)[1:], History{{"sleep", []string{"for=9s"}}})
	short := Shrink(h, func(h History) bool {
		before, _, found := strings.Cut(h.String(), "sleep for=9s")
		return found && strings.Contains(before, "put(99,1,1)")
	})
	if got, want := fmt.Sprint(short), "setup\nsql put(99,1,1)\nsleep for=9s\n"; got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
