package deploy

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/miracledb/miracledb/internal/testenv"
)

func daemon(t *testing.T, name, debian string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		path, err = exec.LookPath("/usr/sbin/" + name)
	}
	testenv.Need(t, name+" (apt-get install "+debian+")", err)
	return path
}

func listening(port string) func() bool {
	return func() bool {
		c, err := net.Dial("tcp", "127.0.0.1:"+port)
		return err == nil && c.Close() == nil
	}
}

func (s *site) startNginx() {
	var temporary strings.Builder
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		fmt.Fprintf(&temporary, "%s_temp_path %s/%[1]s;\n", kind, s.dir)
	}
	config := "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}\nhttp {\naccess_log off;\n" + temporary.String() + s.printed("nginx") + "}\n"
	s.start(listening(s.nginx), daemon(s.t, "nginx", "nginx-light"), "-p", s.dir, "-e", "stderr", "-c", s.write("nginx.conf", config))
}

func (s *site) startPgBouncer() {
	s.write("userlist.txt", `"pgbouncer" "pooler-password"`+"\n")
	args := []string{daemon(s.t, "pgbouncer", "pgbouncer"), s.write("pgbouncer.ini", s.printed("ini"))}
	if os.Getuid() == 0 {
		args = append(args, "-u", "nobody")
	}
	s.start(listening(s.pooler), args...)
}

// TestBehindProxies runs real clients through nginx and PgBouncer, configured as the manual prints it, against a server with --secure.
func TestBehindProxies(t *testing.T) {
	s := newSite(t, testenv.NewAuthority(t))
	s.serve()
	contains(t, s.sql(s.printed("sql")), "200")
	contains(t, s.sql(`CREATE USER app PASSWORD 'pw'; CREATE USER busy PASSWORD 'pw'; ALTER ROLE busy SET miracledb.statements_per_second = 5;
		CREATE TABLE notes (client text PRIMARY KEY); CREATE TABLE events (n int) WITH (append_only); CREATE TABLE "a/b" (n int);
		GRANT ALL ON notes, events, "a/b" TO app`), "200")
	s.startNginx()
	s.startPgBouncer()
	front := "https://localhost:" + s.nginx + "/db"

	t.Run("psql", func(t *testing.T) {
		contains(t, s.psql(s.pooler, "user=app password=pw", "INSERT INTO notes VALUES ('psql') RETURNING current_user;"), "app")
		contains(t, s.psql(s.pooler, "user=app password=wrong", ""), "authentication failed")
		contains(t, s.psql(s.pooler, "user=miracledb password="+rootPassword, ""), "FATAL")
		// The first client leaves in debt. Its connection is reset all the same.
		pid := s.psql(s.pooler, "user=busy password=pw", `SET app.tenant = 'first'; BEGIN; SELECT pg_backend_pid();`+strings.Repeat("SET a.b = 1;", 10)+"COMMIT;")
		s.until("the first client's connection", func() bool {
			got := s.psql(s.pooler, "user=busy password=pw", "BEGIN; SELECT pg_backend_pid(), current_setting('app.tenant', true); COMMIT;")
			if strings.Contains(got, "first") {
				t.Errorf("the next client has %s", got)
			}
			return strings.HasPrefix(got, pid+"|")
		})
	})
	t.Run("pgjdbc", func(t *testing.T) {
		contains(t, s.run("", testenv.Java(t), "-Xmx256m", "-cp", testenv.Pgjdbc(t), "testdata/Pooled.java", s.pooler, s.ca.File), "wrote pgjdbc", "canceled 57014")
	})
	t.Run("asyncpg", func(t *testing.T) {
		contains(t, s.run("", testenv.PythonVenv(t, testenv.PythonSQL...), "testdata/pooled.py", s.pooler, s.ca.File), "wrote asyncpg", "tenant ''")
	})
	t.Run("Kafka", func(t *testing.T) {
		kcat := []string{testenv.Kcat(t), "-b", "localhost:" + s.kafka, "-t", "events"}
		for _, x := range []string{"security.protocol=sasl_ssl", "ssl.ca.location=" + s.ca.File, "ssl.endpoint.identification.algorithm=https", "broker.address.family=v4",
			"sasl.mechanism=SCRAM-SHA-512", "sasl.username=app", "sasl.password=pw"} {
			kcat = append(kcat, "-X", x)
		}
		s.run(`{"n":7}`+"\n", append(kcat, "-P")...)
		contains(t, s.run("", append(kcat, "-C", "-e")...), `{"n":7}`)
	})
	t.Run("WebSocket", func(t *testing.T) { s.followUntilRevoked(t, front) })
	t.Run("address", func(t *testing.T) {
		contains(t, s.ask("GET", front+"/v1/me", "", basic("intruder", "x"), "X-Forwarded-For: 203.0.113.9"), "401")
		const query = `SELECT _value::json->>'address' AS a FROM __audit WHERE _key = 'intruder'`
		s.until("the refusal", func() bool { return strings.Contains(s.sql(query), `"a":`) })
		contains(t, s.sql(query), `"a":"127.0.0.1"`)
	})
	t.Run("studio", func(t *testing.T) {
		node, modules := testenv.NodeModules(t, testenv.Playwright...)
		contains(t, s.run("", node, "testdata/studio.mjs", modules, testenv.Chromium(t), front), "the studio works")
	})
}

// followUntilRevoked follows a table over a WebSocket, with a token that is then revoked.
func (s *site) followUntilRevoked(t *testing.T, front string) {
	lines := strings.Fields(s.run("", s.bin, "token", "create", "--role", "app", "--server", front))
	id, token := lines[1], lines[len(lines)-1]
	c, _, err := websocket.Dial(t.Context(), front+"/v1/subscribe?relation=notes&snapshot=true", &websocket.DialOptions{HTTPClient: s.client,
		HTTPHeader: http.Header{"Authorization": {"Bearer " + token}, "Origin": {strings.TrimSuffix(front, "/db")}}})
	if err != nil {
		t.Fatal(err, lines)
	}
	defer func() { _ = c.CloseNow() }()
	await := func(text string) {
		for {
			if _, frame, err := c.Read(t.Context()); err != nil {
				t.Fatalf("before %q: %v", text, err)
			} else if strings.Contains(string(frame), text) {
				return
			}
		}
	}
	contains(t, s.sql("INSERT INTO notes VALUES ('socket')"), "200")
	await("socket")
	contains(t, s.run("", s.bin, "token", "revoke", id, "--server", front), "revoked")
	await("28000")
}
