package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/bench"
)

// These folders are relative to the repository's root.
const (
	// reportFolder has the reports that the pages show.
	reportFolder = "cmd/figures/reports"
	// stagingFolder collects the reports of a suite until it is complete, so that an interrupted one leaves the repository unchanged.
	stagingFolder = "bin/figures"
)

// A report has what one run of the suite printed, and the release that it measured.
type report struct {
	Release   string         `json:"release"`
	Arguments string         `json:"arguments"`
	Results   []bench.Result `json:"results"`
}

func reportPath(dir, name string) string { return filepath.Join(dir, name+".json") }

// readReport returns an empty report if there is none.
func readReport(dir, name string) (report, error) {
	var r report
	data, err := os.ReadFile(reportPath(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, fmt.Errorf("report %s: %w", name, err)
	}
	return r, nil
}

func writeReport(dir, name string, r report) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return vfs.Replace(vfs.Default, reportPath(dir, name), append(data, '\n'))
}

// reports has the report of each run by its name.
type reports map[string]report

// readReports fails unless every run has its complete report, and all are of one release.
func readReports(dir string, runs []run) (reports, error) {
	all := reports{}
	for _, r := range runs {
		stored, err := readReport(dir, r.name)
		if err != nil {
			return nil, err
		}
		if stored.Arguments != r.arguments || len(stored.Results) < r.repeats {
			return nil, fmt.Errorf("%s has not been measured as the suite describes it: run make figures", r.name)
		}
		all[r.name] = stored
		if first := all[runs[0].name]; stored.Release != first.Release {
			return nil, fmt.Errorf("%s is of release %s, and %s of %s: run make figures", r.name, stored.Release, runs[0].name, first.Release)
		}
	}
	return all, nil
}

// cases returns a case from each repetition of a run. The name "" selects the run's own summary.
func (all reports) cases(run, name string) ([]bench.Case, error) {
	var found []bench.Case
	for _, result := range all[run].Results {
		summary := bench.Case{Figures: result.Figures, Peer: result.Peer, Ratio: result.Ratio}
		for _, c := range append([]bench.Case{summary}, result.Cases...) {
			if strings.TrimSpace(c.Name) == name {
				found = append(found, c)
				break
			}
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("the report %q has no case %q", run, name)
	}
	return found, nil
}

// copyReports copies the reports of all runs, or none if they are not complete.
func copyReports(from, to string, runs []run) error {
	all, err := readReports(from, runs)
	if err != nil {
		return err
	}
	for name, r := range all {
		if err := writeReport(to, name, r); err != nil {
			return err
		}
	}
	return nil
}
