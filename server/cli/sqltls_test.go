package cli

import (
	"crypto/x509/pkix"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestSQLVerifiesByTheEnvironment(t *testing.T) {
	ours, theirs := testenv.NewAuthority(t), testenv.NewAuthority(t)
	cert, key := ours.Issue(pkix.Name{CommonName: "server"})
	encrypted, plain := nodetest.StartWith(t, node.Config{TLS: certs.Options{Cert: cert, Key: key}}).PG, nodetest.Start(t).PG

	t.Setenv("MIRACLEDB_TLS_CA", ours.File)
	must(t, "sql", "--pg", encrypted, "SELECT 1")
	must(t, "sql", "--pg", plain, "SELECT 1") // the variable may be meant for Kafka
	if code, _, _ := call(t, "sql", "--pg", plain, "--tls-ca", ours.File, "SELECT 1"); code == 0 {
		t.Error("--tls-ca accepts a server without TLS")
	}
	t.Setenv("MIRACLEDB_TLS_CA", theirs.File)
	if code, _, stderr := call(t, "sql", "--pg", encrypted, "SELECT 1"); code == 0 || !strings.Contains(stderr, "certificate is not accepted") {
		t.Errorf("a certificate of another authority: status %d, %s", code, stderr)
	}
}

func TestEmptyTargetsAreRefused(t *testing.T) {
	for _, args := range [][]string{{"undo", "--table", "t", "--to-timestamp", ""}, {"branch", "--data", t.TempDir(), "--to-point", ""}} {
		if code, _, stderr := call(t, args...); code != 2 || !strings.Contains(stderr, "is empty") {
			t.Errorf("%q: status %d, %s", args, code, stderr)
		}
	}
}
