package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestArchiveSettings(t *testing.T) {
	const day = 24 * time.Hour
	for args, want := range map[string]struct {
		keep, tables time.Duration
		refusal      string
	}{
		"":                         {keep: 30 * day},
		"--archive /r":             {keep: 30 * day, tables: 7 * day},
		"--table-log-retention 2h": {keep: 30 * day, tables: 2 * time.Hour},
		"--archive /r --archive-keep forever --table-log-retention forever": {},
		"--archive /r --archive-every 0s":                                   {refusal: "at least 100ms"},
		"--archive /r --snapshot-every forever":                             {refusal: "not a duration"},
		"--archive /r --archive-max-lag much":                               {refusal: "not a size"},
		"--repo-key-file k":                                                 {refusal: "needs --archive"},
	} {
		cmd := newServe()
		if err := cmd.ParseFlags(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		var c node.Config
		s, err := loadSettings(cmd)
		if err == nil {
			err = s.apply(&c)
		}
		if err != nil && (want.refusal == "" || !strings.Contains(err.Error(), want.refusal)) ||
			err == nil && (want.refusal != "" || c.Archive.Keep != want.keep || c.TableLogRetention != want.tables) {
			t.Errorf("%q: %+v, %v, %v", args, c.Archive, c.TableLogRetention, err)
		}
	}
}

func TestKeysAndBranches(t *testing.T) {
	server(t)
	dir := t.TempDir()
	for _, name := range []string{"a", "b"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.Repeat(name, 64)+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"backup create --repo D/repo --repo-key-file D/a", 0, " created: "},
		{"backup create --repo D/repo", 1, "is encrypted"},
		{"backup create --repo D/repo --repo-key-file D/a --server http://db.invalid", 2, "unencrypted"},
		{"backup rekey --repo D/repo --repo-key-file D/a --new-key-file D/b", 0, "changed the key of"},
		{"backup verify --repo D/repo --repo-key-file D/a", 1, "the key does not open"},
		{"backup points --repo D/repo --repo-key-file D/b --json", 0, "[]"},
		{"restore --repo D/repo --repo-key-file D/b --data D/copy --to-point p", 1, `no restore point "p"`},
		{"restore --repo D/repo --repo-key-file D/b --data D/copy --to-point p --to-latest", 2, "one target"},
		{"restore --repo D/repo --repo-key-file D/b --data D/copy --to-latest", 0, "restored"},
		{"branch --data D/branch", 0, "branched at"},
		{"branch --data D/branch", 1, "is not empty"},
		{"branch --data D/past --to-timestamp 2026-01-01T00:00:00Z", 1, "needs a server with --archive"},
	} {
		if code, out, fault := call(t, strings.Fields(strings.ReplaceAll(c.args, "D/", dir+"/"))...); code != c.code || !strings.Contains(out+fault, c.says) {
			t.Errorf("%s: %d %s%s", c.args, code, out, fault)
		}
	}
}

// With the default settings, a server that is killed under load and loses its disk loses at most ten seconds of commits.
func TestALostDiskLosesTenSecondsAtMost(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("make conformance runs it")
	}
	data, repo := filepath.Join(t.TempDir(), "data"), "s3://bucket/db?endpoint="+testenv.SeaweedFS(t).S3
	pid, connect := serveProcess(t, "--data", data, "--archive", repo)
	c := connect()
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY); CREATE MATERIALIZED VIEW v AS SELECT count(*), max(id) FROM t")
	var committed []time.Time
	for began := time.Now(); time.Since(began) < 24*time.Second; committed = append(committed, time.Now()) {
		nodetest.Exec(t, c, fmt.Sprintf("INSERT INTO t VALUES (%d)", len(committed)+1))
	}
	number, _ := strconv.Atoi(pid)
	if err := syscall.Kill(number, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	nodetest.Until(t, "the directory to be removed", func() bool { return os.RemoveAll(data) == nil })
	restored := filepath.Join(t.TempDir(), "restored")
	must(t, "restore", "--repo", repo, "--data", restored, "--to-latest")
	rows, _ := strconv.Atoi(nodetest.Text(t, nodetest.StartOn(t, restored).Connect(t), "SELECT count FROM v WHERE count = max AND count = (SELECT count(*) FROM t)"))
	if rows == 0 {
		t.Fatal("the copy has no prefix of the commits")
	}
	lost := committed[len(committed)-1].Sub(committed[rows-1])
	if t.Logf("%d of %d commits are restored, and %v are lost", rows, len(committed), lost); lost > 10*time.Second {
		t.Error("that is over ten seconds")
	}
}
