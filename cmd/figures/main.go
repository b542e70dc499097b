// Command figures runs the benchmarks that the manual reports, and writes their tables into it. make figures calls it.
//
// The suite (suite.go) is a list of miracledb bench commands. Each leaves a report in the folder reports, with the release that it measured.
// The tables (tables.go) select figures from the reports, and replace the marked blocks of the pages. Nothing is written unless all reports
// are of one release. Without a program to measure, the command only writes the tables again.
package main

import (
	"fmt"
	"os"
)

func main() {
	if len(os.Args) > 2 {
		fmt.Fprintln(os.Stderr, "usage, in the repository's root: figures [PROGRAM]")
		os.Exit(2)
	}
	if err := update(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "figures:", err)
		os.Exit(1)
	}
}

func update(programs []string) error {
	for _, program := range programs {
		if err := measure(stagingFolder, program, suite, os.Stdout); err != nil {
			return err
		}
		if err := copyReports(stagingFolder, reportFolder, suite); err != nil {
			return err
		}
	}
	filled, err := fillPages(".")
	if err != nil {
		return err
	}
	for path, text := range filled {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}
