package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/miracledb/miracledb/server/bench"
)

// measure executes the runs that have not yet been reported for the program's release, so an interrupted suite continues where it ended.
// A run that fails does not stop the others, which take hours together.
func measure(dir, program string, runs []run, progress io.Writer) error {
	version, err := exec.Command(program, "--version").Output()
	if err != nil {
		return fmt.Errorf("%s --version: %w", program, err)
	}
	release := strings.TrimSpace(strings.TrimPrefix(string(version), "miracledb version "))
	var failures []error
	for _, r := range runs {
		if err := complete(dir, program, release, r, progress); err != nil {
			fmt.Fprintf(progress, "%s failed: %v\n", r.name, err)
			failures = append(failures, fmt.Errorf("%s failed", r.name))
		}
	}
	return errors.Join(failures...)
}

// complete repeats a run until its report has enough results of the release.
func complete(dir, program, release string, r run, progress io.Writer) error {
	stored, err := readReport(dir, r.name)
	if err != nil {
		return err
	}
	if stored.Release != release || stored.Arguments != r.arguments {
		stored = report{Release: release, Arguments: r.arguments}
	}
	for len(stored.Results) < r.repeats {
		start := time.Now()
		result, err := execute(program, r.arguments)
		if err != nil {
			return err
		}
		stored.Results = append(stored.Results, result)
		if err := writeReport(dir, r.name, stored); err != nil {
			return err
		}
		fmt.Fprintf(progress, "%s, run %d of %d: %s\n", r.name, len(stored.Results), r.repeats, time.Since(start).Round(time.Second))
	}
	return nil
}

// execute fails if the benchmark found a wrong answer, because the speed of a wrong answer is not worth reporting.
func execute(program, arguments string) (bench.Result, error) {
	var result bench.Result
	var diagnostics bytes.Buffer
	cmd := exec.Command(program, strings.Fields("bench "+arguments+" --json")...)
	cmd.Stderr = &diagnostics
	printed, err := cmd.Output()
	if err != nil {
		return result, fmt.Errorf("%w\n%s%s", err, printed, diagnostics.Bytes())
	}
	err = json.Unmarshal(printed, &result)
	return result, err
}
