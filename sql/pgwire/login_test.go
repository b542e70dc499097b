package pgwire_test

import (
	"context"
	"crypto/x509/pkix"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// startWithUsers runs a server that has TLS, an authority of clients' certificates, and roles with and without passwords.
func startWithUsers(t *testing.T) (*nodetest.Server, *testenv.Authority) {
	t.Helper()
	ca := testenv.NewAuthority(t)
	cert, key := ca.Issue(pkix.Name{CommonName: "server"})
	s := nodetest.StartWith(t, node.Config{TLS: certs.Options{Cert: cert, Key: key, ClientCA: ca.File}})
	past, future := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	addRole(t, s, "ann", "pass wörd", func(r *access.Role) { r.Settings = map[string]string{"timezone": "Asia/Tokyo", "nonsense": "1"} })
	addRole(t, s, `Bob "B" Ross`, "x", func(r *access.Role) { r.ValidUntil = &future })
	addRole(t, s, "gone", "x", func(r *access.Role) { r.ValidUntil = &past })
	addRole(t, s, "staff", "x", func(r *access.Role) { r.Login = false })
	addRole(t, s, "few", "x", func(r *access.Role) { r.ConnectionLimit = 1 })
	addRole(t, s, "free", "", nil)
	return s, ca
}

func addRole(t *testing.T, s *nodetest.Server, name, password string, change func(*access.Role)) {
	t.Helper()
	r := access.NewRole(name)
	r.Login = true
	if change != nil {
		change(r)
	}
	c := access.RoleChange{Name: name, Role: r}
	if password != "" {
		var err error
		if c.Password, err = access.NewPassword(password); err != nil {
			t.Fatal(err)
		}
	}
	_, err := access.NewStore(s.Log).ChangeRoles(context.Background(), func(*access.Snapshot) ([]access.RoleChange, error) { return []access.RoleChange{c}, nil })
	if err != nil {
		t.Fatal(err)
	}
}

func TestPsqlLogin(t *testing.T) {
	psql, err := exec.LookPath("psql")
	testenv.Need(t, "psql", err)
	s, ca := startWithUsers(t)
	_, port, err := net.SplitHostPort(s.PG)
	if err != nil {
		t.Fatal(err)
	}
	clientCert, clientKey := ca.Issue(pkix.Name{CommonName: "ann"})
	strange, strangeKey := testenv.NewAuthority(t).Issue(pkix.Name{CommonName: "ann"})
	login := func(user, password, more, want string) {
		t.Helper()
		cmd := exec.Command(psql, "-X", "host=127.0.0.1 dbname=miracledb port="+port+" user='"+strings.ReplaceAll(user, "'", `\'`)+"' "+more, "-w", "-Atc", "SELECT current_user, current_setting('timezone')")
		cmd.Env = append(os.Environ(), "PGPASSWORD="+password)
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("%s %q %s:\n%s\nwant %s", user, password, more, out, want)
		}
	}
	plain, bound := "sslmode=disable", "sslmode=verify-full channel_binding=require sslrootcert="+ca.File
	for _, more := range []string{plain, bound} {
		login("ann", "pass wörd", more, "ann|Asia/Tokyo")
		login(`Bob "B" Ross`, "x", more, `Bob "B" Ross|UTC`)
		login("ann", "other", more, `password authentication failed for user "ann"`)
		login("gone", "x", more, `the password of role "gone" has expired`)
		login("staff", "x", more, `role "staff" is not permitted to log in`)
	}
	login("nobody", "other", plain, `role "nobody" does not exist`)
	login("nobody", "", plain, "psql -U miracledb")
	login("free", "", plain, "free|UTC")
	login("ann", "", "sslmode=require sslcert="+clientCert+" sslkey="+clientKey, "ann|Asia/Tokyo")
	login("few", "", "sslmode=require sslcert="+clientCert+" sslkey="+clientKey, "no password supplied")
	login("ann", "", "sslmode=require sslcert="+strange+" sslkey="+strangeKey, "no password supplied")

	open := exec.Command(psql, "-X", "host=127.0.0.1 dbname=miracledb user=few password=x port="+port, "-c", "SELECT pg_sleep(60)")
	if err := open.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = open.Process.Kill(), open.Wait() }()
	nodetest.Eventually(t, s.Connect(t), "SELECT count(*) FROM pg_stat_activity WHERE usename = 'few'", "1")
	login("few", "x", plain, `too many connections for role "few"`)

	addRole(t, s, access.Bootstrap, "first", func(r *access.Role) { r.Superuser, r.OID = true, access.BootstrapOID })
	login("miracledb", "first", plain, "miracledb|UTC")
	login("nobody", "first", plain, `password authentication failed for user "nobody"`)

	// Asking for a password is no failure, the sixth wrong one in a minute is not looked at, and others come in.
	for range 10 {
		login("few", "", plain, "no password supplied")
	}
	for range 5 {
		login("gone", "wrong", plain, `password authentication failed for user "gone"`)
	}
	login("gone", "x", plain, `too many failed logins of "gone" from 127.0.0.1`)
	login("ann", "pass wörd", plain, "ann|Asia/Tokyo")
}

// TestClientLogins has the drivers of the client matrix prove a password, in clear and over TLS.
func TestClientLogins(t *testing.T) {
	s, ca := startWithUsers(t)
	_, port, err := net.SplitHostPort(s.PG)
	if err != nil {
		t.Fatal(err)
	}
	run := func(name string, env []string, command ...string) {
		t.Run(name, func(t *testing.T) {
			cmd := exec.Command(command[0], append(command[1:], port, "ann", "pass wörd", ca.File)...)
			cmd.Env = append(os.Environ(), env...)
			out, err := cmd.CombinedOutput()
			if want := "clear ann\ntls ann\nrefused 28P01\n"; err != nil || string(out) != want {
				t.Errorf("%v\n%s\nwant\n%s", err, out, want)
			}
		})
	}
	python := testenv.PythonVenv(t, testenv.PythonSQL...)
	run("psycopg", nil, python, "testdata/login_psycopg.py")
	run("asyncpg", nil, python, "testdata/login_asyncpg.py")
	run("pgjdbc", nil, testenv.Java(t), "-cp", testenv.Pgjdbc(t), "testdata/Login.java")
	js, dir := testenv.NodeModules(t, testenv.NodePostgres...)
	run("node-postgres", []string{"NODE_PATH=" + filepath.Join(dir, "node_modules")}, js, "testdata/login.js")
}

// Handshakes that no client sends end quickly, with an answer that says why, and disturb nobody.
func TestStrangeHandshakes(t *testing.T) {
	s, _ := startWithUsers(t)
	initial := func(mechanism, data string) []byte {
		b, err := (&pgproto3.SASLInitialResponse{AuthMechanism: mechanism, Data: []byte(data)}).Encode(nil)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for name, c := range map[string]struct {
		sent []byte
		want string
	}{
		"another message":         {[]byte("Q\x00\x00\x00\x0dSELECT 1\x00"), "08P01"},
		"an oversized response":   {[]byte("p\x7f\xff\xff\xff"), "08P01"},
		"a response of 1 MiB":     {append([]byte("p\x00\x10\x00\x00"), make([]byte, 100)...), "08P01"},
		"a negative length":       {[]byte("p\x80\x00\x00\x00"), "08P01"},
		"no mechanism":            {[]byte("p\x00\x00\x00\x04"), "08P01"},
		"an unknown mechanism":    {initial("SCRAM-SHA-1", "n,,n=,r=x"), "08P01"},
		"binding without TLS":     {initial("SCRAM-SHA-256-PLUS", "p=tls-server-end-point,,n=,r=x"), "08P01"},
		"no token":                {[]byte("p\x00\x00\x00\x16SCRAM-SHA-256\x00\xff\xff\xff\xff"), "08P01"},
		"a password in the clear": {[]byte("p\x00\x00\x00\x0asecret"), "08P01"},
		"garbage":                 {initial("SCRAM-SHA-256", strings.Repeat("\x00", 500)), "28P01"},
		"an unasked binding":      {initial("SCRAM-SHA-256", "p=tls-server-end-point,,n=,r=x"), "28P01"},
		"somebody else":           {initial("SCRAM-SHA-256", "n,a=miracledb,n=,r=x"), "28P01"},
		"twice the first": {append(initial("SCRAM-SHA-256", "n,,n=,r=x"), initial("SCRAM-SHA-256", "n,,n=,r=x")...),
			"28P01"},
	} {
		c2 := dial(t, s)
		c2.Send(&pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersionNumber, Parameters: map[string]string{"user": "ann", "database": "miracledb"}})
		if err := c2.Flush(); err != nil {
			t.Fatal(err)
		}
		if _, err := c2.c.Write(c.sent); err != nil {
			t.Fatal(err)
		}
		for {
			m, err := c2.Receive()
			if e, ok := m.(*pgproto3.ErrorResponse); err != nil || ok {
				if err != nil || e.Code != c.want {
					t.Errorf("%s: %#v %v, want %s", name, m, err, c.want)
				}
				break
			}
		}
	}
	if got := nodetest.Text(t, s.Connect(t), "SELECT 1"); got != "1" {
		t.Error(got)
	}
}
