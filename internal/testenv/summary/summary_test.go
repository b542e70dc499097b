package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const sample = `package sample
import ("os"; "testing")
func TestQuiet(t *testing.T) { t.Log("noise") }
func TestLong(t *testing.T) { t.Log("first"); t.Skip("make conformance") }
func TestOuter(t *testing.T) { t.Run("inner", func(t *testing.T) { t.Skip("no reason") }) }
func TestBroken(t *testing.T) { t.Error("wrong sum") }
func TestDies(t *testing.T) { t.Log("last words"); os.Exit(3) }
`

func TestSummary(t *testing.T) {
	const allowedFile = "../../../.ci/skips.txt"
	dir := t.TempDir()
	for name, text := range map[string]string{"go.mod": "module sample\n", "sample_test.go": sample} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	events, _ := exec.Command("go", "-C", dir, "test", "-vet=off", "-json").Output()
	var out strings.Builder
	found, err := follow(strings.NewReader(string(events)), &out)
	if err != nil {
		t.Fatal(err)
	}
	report(&out, found, nil)
	if want := "These tests failed:\n  sample TestBroken\n  sample TestDies (did not end)\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("want %q at the end of\n%s", want, &out)
	}
	for _, want := range []string{"wrong sum", "last words", "FAIL\tsample", "2 tests were skipped", "sample TestLong: make conformance [", "sample TestOuter/inner: no reason ["} {
		if !strings.Contains(out.String(), want) || strings.Contains(out.String(), "noise") {
			t.Errorf("want %q and no noise in\n%s", want, &out)
		}
	}
	for _, c := range []struct {
		ci, tests string
		passes    bool
	}{{"true", "Long", true}, {"true", "Outer", false}, {"", "Outer", true}, {"", "Broken", false}} {
		t.Setenv("CI", c.ci)
		if err := run(allowedFile, []string{"go", "-C", dir, "test", "-vet=off", "-json", "-run", c.tests}); (err == nil) != c.passes {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestSlowTestsAreListed(t *testing.T) {
	const events = `{"Action": "pass", "Package": "p", "Test": "TestSlow/part", "Elapsed": 30}
{"Action": "pass", "Package": "p", "Test": "TestSlow", "Elapsed": 31}
{"Action": "pass", "Package": "p", "Test": "TestQuick", "Elapsed": 19}
{"Action": "pass", "Package": "p", "Test": "TestSlower", "Elapsed": 90}`
	var out strings.Builder
	found, err := follow(strings.NewReader(events), &out)
	if err != nil {
		t.Fatal(err)
	}
	report(&out, found, nil)
	if want := "2 tests took 20 s or more\n    90 s p TestSlower\n    31 s p TestSlow\n"; !strings.Contains(out.String(), want) {
		t.Errorf("want %q in\n%s", want, &out)
	}
}
