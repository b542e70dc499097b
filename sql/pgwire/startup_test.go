package pgwire_test

import (
	"context"
	"crypto/tls"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestStartupOptions(t *testing.T) {
	s := nodetest.Start(t)
	for _, c := range []struct{ options, setting, want string }{
		{`-c default_transaction_isolation=repeatable\ read`, "default_transaction_isolation", "repeatable read"},
		{`--search-path=shop,\ public  -cstatement_timeout=5\ s`, "search_path", "shop, public"},
		{`-c a.b=1 -c A.B=x\\y`, "a.b", `x\y`},
		{`-c application_name=options`, "application_name", "parameter"},
		{`-c client_encoding='utf-8'`, "client_encoding", "UTF8"},
		{`-c client_encoding=LATIN1`, "", "0A000"},
		{`-c datestyle=SQL,DMY`, "", "0A000"},
		{`-c datestyle=ISO,DMY`, "DateStyle", "ISO, DMY"},
		{`-c default_transaction_read_only=ture`, "", "22023"},
		{`-c timezone=Eurpe/Berlin`, "", "22023"},
		{`-c statement_timeout=5 s`, "", "42601"},
		{`-c statement_timeout`, "", "42601"},
		{`-c`, "", "42601"},
	} {
		conn, err := pgx.Connect(t.Context(), s.DSN()+"&application_name=parameter&options="+strings.ReplaceAll(url.QueryEscape(c.options), "+", "%20"))
		got := stateOf(err)
		if err == nil {
			got = nodetest.Text(t, conn, "SELECT current_setting('"+c.setting+"', true)")
			_ = conn.Close(context.Background())
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.options, got, c.want)
		}
	}
}

func TestDirectTLS(t *testing.T) {
	s, ca := startWithUsers(t)
	c, err := pgx.Connect(t.Context(), "postgres://miracledb@"+s.PG+"/miracledb?sslmode=verify-full&sslnegotiation=direct&sslrootcert="+ca.File)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(context.Background()) }()
	const own = "SELECT current_setting('ssl'), ssl, coalesce(version, '-') FROM pg_stat_ssl WHERE pid = pg_backend_pid()"
	nodetest.Expect(t, c, own, "on|t|TLSv1.3")
	nodetest.Expect(t, s.Connect(t), own, "on|f|-")

	if other, err := tls.Dial("tcp", s.PG, &tls.Config{RootCAs: ca.Pool(), NextProtos: []string{"h2"}}); err == nil {
		_ = other.Close()
		t.Error("a client of another protocol is accepted")
	}
	unnamed, err := tls.Dial("tcp", s.PG, &tls.Config{RootCAs: ca.Pool()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unnamed.Close() }()
	m, err := pgproto3.NewFrontend(unnamed, unnamed).Receive()
	if e, ok := m.(*pgproto3.ErrorResponse); !ok || e.Code != "08P01" {
		t.Errorf("without ALPN: %#v, %v", m, err)
	}
}

func psqlAs(t *testing.T, s *nodetest.Server, user, password, more, want string) {
	t.Helper()
	psql, err := exec.LookPath("psql")
	testenv.Need(t, "psql", err)
	_, port, _ := net.SplitHostPort(s.PG)
	cmd := exec.Command(psql, "-X", "host=127.0.0.1 dbname=miracledb port="+port+" user="+user+" "+more, "-w", "-Atc", "SELECT 'I am ' || current_user")
	cmd.Env = append(os.Environ(), "PGPASSWORD="+password)
	if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
		t.Errorf("%s %q %s:\n%s\nwant %s", user, password, more, out, want)
	}
}

// libpq tries each password over TLS and again in clear, which counts once.
func TestFiveTypos(t *testing.T) {
	s, _ := startWithUsers(t)
	for range 4 {
		psqlAs(t, s, "ann", "typo", "sslmode=prefer", "password authentication failed")
	}
	psqlAs(t, s, "ann", "pass wörd", "sslmode=prefer", "I am ann")
	psqlAs(t, s, "ann", "typo", "sslmode=prefer", "password authentication failed")
	psqlAs(t, s, "ann", "pass wörd", "sslmode=prefer", "too many failed logins")
}

func TestPasswordOfSHA512Alone(t *testing.T) {
	s, _ := startWithUsers(t)
	c, err := access.NewCredential(access.ScramSHA512, "new", access.MinIterations)
	if err == nil {
		_, err = access.NewStore(s.Log).AlterCredentials(t.Context(), []access.CredentialChange{{User: "ann", Mechanism: access.ScramSHA512, Credential: &c}})
	}
	if err != nil {
		t.Fatal(err)
	}
	psqlAs(t, s, "ann", "pass wörd", "sslmode=require", "password authentication failed")
	psqlAs(t, s, "ann", "new", "sslmode=require", "I am ann")
}

func TestChannelBindingWithPSS(t *testing.T) {
	openssl, err := exec.LookPath("openssl")
	testenv.Need(t, "openssl", err)
	for hash, salt := range map[string]string{"-sha256": "digest", "-sha384": "max"} {
		cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
		if out, err := exec.Command(openssl, "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=localhost", hash, "-sigopt", "rsa_padding_mode:pss",
			"-sigopt", "rsa_pss_saltlen:"+salt, "-out", cert, "-keyout", key).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		s := nodetest.StartWith(t, node.Config{TLS: certs.Options{Cert: cert, Key: key}})
		addRole(t, s, "ann", "x", nil)
		psqlAs(t, s, "ann", "x", "sslmode=require channel_binding=require", "I am ann")
	}
}
