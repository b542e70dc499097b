// Command summary runs "go test -json", prints what "go test" would, and ends with the tests that were slow, were skipped, and failed:
//
//	summary -allowed FILE go test -json ./...
//
// With CI=true, a skip that FILE does not list is a failure.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
)

func main() {
	file := flag.String("allowed", "", "the skips that are allowed under CI")
	flag.Parse()
	if err := run(*file, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "summary:", err)
		os.Exit(1)
	}
}

func run(file string, command []string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	allowed, err := parseAllowed(string(text))
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	if len(command) == 0 {
		return errors.New("no command")
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	found, err := follow(events, os.Stdout)
	err = errors.Join(err, cmd.Wait())
	if unlisted := report(os.Stdout, found, allowed); unlisted > 0 && os.Getenv("CI") == "true" {
		err = errors.Join(err, fmt.Errorf("%d skips are not listed in %s", unlisted, file))
	}
	return err
}
