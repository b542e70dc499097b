package testenv

import (
	"bufio"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// postgresContainer runs the program pgcontainer until the test ends. That program is a module of its own, so that testcontainers-go is
// downloaded and compiled only on a machine that needs it.
func postgresContainer(t testing.TB, settings []string) (dsn string, err error) {
	if _, err := look("docker", "docker.io"); err != nil {
		return "", err
	}
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", err
	}
	cmd := exec.Command("go", append([]string{"run", "."}, settings...)...)
	cmd.Dir = filepath.Join(filepath.Dir(string(module)), "internal", "testenv", "pgcontainer")
	var messages lockedBuffer
	cmd.Stderr = &messages
	in, err := cmd.StdinPipe()
	if err != nil {
		return "", err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return "", err
	}
	if err := cmd.Start(); err != nil {
		return "", err
	}
	if dsn, err = bufio.NewReader(out).ReadString('\n'); err != nil {
		err = cmd.Wait()
		return "", fmt.Errorf("no container started: %v\n%s", err, messages.tail(2000))
	}
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("stopping PostgreSQL's container: %v\n%s", err, messages.tail(2000))
		}
	})
	return strings.TrimSpace(dsn), nil
}
