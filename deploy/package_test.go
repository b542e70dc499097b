package deploy

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
)

// TestPackage builds the Debian package and the archive, and runs what the container file says in a root that holds the package and the
// libraries it depends on, and nothing else.
func TestPackage(t *testing.T) {
	if testing.Short() {
		t.Skip("builds packages")
	}
	_, err := exec.LookPath("dpkg-deb")
	testenv.Need(t, "dpkg-deb", err)
	out := t.TempDir()
	build := exec.Command("./package.sh", out)
	build.Env = append(os.Environ(), "VERSION=1.2.3", "GZIP_LEVEL=1", "BINARY="+testenv.Build(t, "..", "./cmd/miracledb"))
	if text, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	packages, _ := filepath.Glob(filepath.Join(out, "miracledb_1.2.3_*.deb"))
	archives, _ := filepath.Glob(filepath.Join(out, "miracledb_1.2.3_*.tar.gz"))
	if len(packages) != 1 || len(archives) != 1 {
		t.Fatal(packages, archives)
	}
	if text, err := exec.Command("dpkg-deb", "-f", packages[0], "Depends").Output(); !strings.Contains(string(text), "ca-certificates") {
		t.Errorf("without root certificates, the server cannot call anything over HTTPS: %s, %v", text, err)
	}
	root := filepath.Join(out, "root")
	if text, err := exec.Command("dpkg-deb", "-x", packages[0], root).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	for _, file := range []string{"usr/share/man/man1/miracledb-serve.1.gz", "usr/share/bash-completion/completions/miracledb",
		"usr/share/zsh/vendor-completions/_miracledb", "lib/systemd/system/miracledb.service", "usr/share/doc/miracledb/README.md",
		"usr/share/doc/miracledb/deploy/alerts.yaml", "usr/share/doc/miracledb/deploy/alerts-cluster.yaml", "usr/share/doc/miracledb/deploy/grafana.json",
		"usr/share/doc/miracledb/log/raft/DESIGN.md"} {
		if _, err := os.Stat(filepath.Join(root, file)); err != nil {
			t.Error(err)
		}
	}
	notices, err := os.ReadFile(filepath.Join(root, "usr/share/doc/miracledb/THIRD_PARTY_NOTICES"))
	for _, want := range []string{"github.com/cockroachdb/pebble/v2 v2", "Stichting DuckDB Foundation", "PostgreSQL Global Development Group", "CLDR", "@codemirror/view"} {
		if !strings.Contains(string(notices), want) {
			t.Errorf("the notices lack %q (%v)", want, err)
		}
	}
	if text, err := exec.Command(filepath.Join(root, "usr/bin/miracledb"), "--version").Output(); err != nil || !strings.HasPrefix(string(text), "miracledb version ") {
		t.Errorf("--version: %q, %v", text, err)
	}
	if os.Getuid() != 0 || exec.Command("unshare", "--mount", "true").Run() != nil {
		t.Skip("the rest needs to be root, with mounts of its own")
	}
	// The package depends on Debian's libraries, and not on those of the compiler that has built it.
	debian, _ := filepath.Glob("/usr/lib/*-linux-gnu")
	ldd := exec.Command("ldd", filepath.Join(root, "usr/bin/miracledb"))
	ldd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+strings.Join(debian, ":"))
	libraries, err := ldd.Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range append(regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1), "/etc/passwd") {
		to := filepath.Join(root, path)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			t.Fatal(err)
		}
		if text, err := exec.Command("cp", "-L", path, to).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
	}
	for _, dir := range []string{"proc", "dev", "tmp", "var/lib/miracledb"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	command := regexp.MustCompile(`0\.0\.0\.0:\d+`).ReplaceAllString(strings.Join(append(said(t, "ENTRYPOINT"), said(t, "CMD")...), " "), "127.0.0.1:0")
	cmd := exec.Command("unshare", "--mount", "sh", "-c", `cd "$1" && mount --bind /proc proc && mount --bind /dev dev && exec chroot . $2`, "sh", root, command)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	kill := time.AfterFunc(2*time.Minute, func() { _ = cmd.Process.Kill() })
	defer kill.Stop()
	lines := bufio.NewScanner(stderr)
	query(t, ready(t, lines))
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	for lines.Scan() {
		t.Log(lines.Text())
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("the server ended with %v", err)
	}
}

// said gives the words of an instruction of the container file.
func said(t *testing.T, instruction string) (words []string) {
	t.Helper()
	b, err := os.ReadFile("Containerfile")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?m)^` + instruction + ` (\[.*\])$`).FindSubmatch(b)
	if m == nil || json.Unmarshal(m[1], &words) != nil {
		t.Fatalf("the container file has no %s", instruction)
	}
	return words
}

// Every metric that the dashboard draws is one that a server gives.
func TestDashboard(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a server")
	}
	b, err := os.ReadFile("grafana.json")
	if err != nil {
		t.Fatal(err)
	}
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(b, &board); err != nil {
		t.Fatal(err)
	}
	given := metrics(t)
	for _, p := range board.Panels {
		for _, target := range p.Targets {
			for _, name := range regexp.MustCompile(`[a-z_]+_[a-z_]+`).FindAllString(target.Expr, -1) {
				if !slices.Contains(given, name) && name != "histogram_quantile" && name != "__rate_interval" {
					t.Errorf("%s: there is no metric %s", p.Title, name)
				}
			}
		}
	}
	if len(board.Panels) < 6 {
		t.Errorf("%d panels", len(board.Panels))
	}
}

// metrics are the names that a server gives which has a view, and has met a group, a record that did not fit and a role over its rate.
func metrics(t *testing.T) []string {
	t.Helper()
	kcat := testenv.Kcat(t)
	cmd := exec.Command(testenv.Build(t, "..", "./cmd/miracledb"), "serve", "--data", t.TempDir(), "--kafka", "127.0.0.1:0", "--pg", "127.0.0.1:0", "--http", "127.0.0.1:0",
		"--user-rate", "0.001", "--rate-limits", "count")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	lines := bufio.NewScanner(stderr)
	address := ready(t, lines)
	kafka := regexp.MustCompile(`kafka=(\S+)`).FindStringSubmatch(lines.Text())[1]
	query(t, address) // makes the stream f
	for _, text := range []string{"CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM f", "SELECT 1", "SELECT 1", "SELECT 1"} {
		resp, err := http.Post(address+"/v1/query", "application/json", strings.NewReader(`{"sql": "`+text+`"}`))
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
	}
	for _, args := range []string{"printf 'no row' | " + kcat + " -b $1 -P -t f", kcat + " -b $1 -q -e -X auto.offset.reset=earliest -G readers f"} {
		if text, err := exec.Command("sh", "-c", args, "sh", kafka).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
	}
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(100 * time.Millisecond) {
		resp, err := http.Get(address + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, m := range regexp.MustCompile(`(?m)^(?:# HELP )?(\w+)`).FindAllStringSubmatch(string(text), -1) { // a histogram's series have other names than its help
			names = append(names, m[1])
		}
		if slices.Contains(names, "miracledb_rejected_records_total") && slices.Contains(names, "kafka_consumergroup_lag") || time.Now().After(deadline) {
			return names
		}
	}
}
