package deploy

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/miracledb/miracledb/internal/testenv"
)

// site is a machine that is set up as docs/operate/proxies.md says, under the name localhost and on free ports of loopback.
type site struct {
	t                              *testing.T
	bin, dir                       string
	ca                             *testenv.Authority
	client                         *http.Client
	kafka, pg, http, nginx, pooler string // ports
}

const rootPassword = "root-password"

func unusedPort(t *testing.T) string {
	t.Helper()
	_, port, _ := net.SplitHostPort(testenv.FreeAddress(t))
	return port
}

func newSite(t *testing.T, ca *testenv.Authority) *site {
	t.Helper()
	if testing.Short() {
		t.Skip("builds and starts a server")
	}
	// Not t.TempDir, which only its owner may enter: PgBouncer does not run as root.
	dir, err := os.MkdirTemp("", "mdbsite-")
	if err != nil || os.Chmod(dir, 0o755) != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	s := &site{t: t, bin: testenv.Build(t, "..", "./cmd/miracledb"), dir: dir, ca: ca,
		client: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Pool()}, DisableKeepAlives: true}},
		kafka:  unusedPort(t), pg: unusedPort(t), http: unusedPort(t), nginx: unusedPort(t), pooler: unusedPort(t)}
	cert, key := ca.Issue(pkix.Name{CommonName: "server"})
	for name, from := range map[string]string{"server.pem": cert, "server.key": key, "ca.pem": ca.File} {
		s.write(name, contentOf(t, from))
	}
	s.write("password.txt", rootPassword+"\n")
	return s
}

func contentOf(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func (s *site) write(name, text string) string {
	s.t.Helper()
	path := filepath.Join(s.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		s.t.Fatal(err)
	}
	return path
}

// printed returns the manual's block of a language, with the site's names, ports and folder.
func (s *site) printed(language string) string {
	s.t.Helper()
	m := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindStringSubmatch(contentOf(s.t, "../docs/operate/proxies.md"))
	if m == nil {
		s.t.Fatalf("the manual has no block of %s", language)
	}
	return strings.NewReplacer("\\\n", " ", "/etc/miracledb", s.dir, "/etc/pgbouncer", s.dir, "host=db.example", "host=127.0.0.1", "db.example", "localhost", "0.0.0.0", "127.0.0.1",
		"listen 443", "listen 127.0.0.1:"+s.nginx, "9093", s.kafka, "5432", s.pg, "8080", s.http, "6432", s.pooler).Replace(m[1])
}

// start runs a program until the test ends, and returns once ready holds.
func (s *site) start(ready func() bool, args ...string) {
	s.t.Helper()
	messages, err := os.CreateTemp(s.dir, "messages")
	if err != nil {
		s.t.Fatal(err)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = s.dir, messages, messages, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { _ = cmd.Wait(); close(ended) }()
	s.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-ended
		if _ = messages.Close(); s.t.Failed() {
			s.t.Logf("%s:\n%s", args[0], contentOf(s.t, messages.Name()))
		}
	})
	s.until(args[0], func() bool {
		select {
		case <-ended:
			s.t.Fatalf("%s has ended", args[0])
		default:
		}
		return ready()
	})
}

func (s *site) until(what string, holds func() bool) {
	s.t.Helper()
	for limit := time.Now().Add(2 * time.Minute); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(limit) {
			s.t.Fatalf("waited in vain for %s", what)
		}
	}
}

func (s *site) url() string { return "https://localhost:" + s.http }

func (s *site) serve(more ...string) {
	s.t.Helper()
	args := append(strings.Fields(s.printed("sh")), more...)
	args[0] = s.bin
	s.start(s.ready, args...)
}

func (s *site) ready() bool { return strings.HasPrefix(s.ask("GET", s.url()+"/readyz", ""), "200") }

// ask sends a request with headers "Name: value", and returns the status and the body, or the error.
func (s *site) ask(method, url, body string, headers ...string) string {
	r, err := http.NewRequestWithContext(s.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	r.Header.Set("Content-Type", "application/json")
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	resp, err := s.client.Do(r)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	b, _ := io.ReadAll(resp.Body)
	return fmt.Sprint(resp.StatusCode, " ", string(b))
}

func basic(user, password string) string {
	r := http.Request{Header: http.Header{}}
	r.SetBasicAuth(user, password)
	return "Authorization: " + r.Header.Get("Authorization")
}

var asRoot = basic("miracledb", rootPassword)

// sql runs statements as the superuser, over HTTP.
func (s *site) sql(text string) string {
	body, _ := json.Marshal(map[string]string{"sql": text})
	return s.ask("POST", s.url()+"/v1/query", string(body), asRoot)
}

// run returns what a program prints. MiracleDB's commands run as the superuser.
func (s *site) run(input string, args ...string) string {
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "MIRACLEDB_USER=miracledb", "MIRACLEDB_PASSWORD="+rootPassword, "MIRACLEDB_TLS_CA="+s.ca.File)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		out = fmt.Append(out, err)
	}
	return string(bytes.TrimSpace(out))
}

func (s *site) psql(port, login, script string) string {
	s.t.Helper()
	psql, err := exec.LookPath("psql")
	testenv.Need(s.t, "psql", err)
	return s.run(script, psql, "-XAtqw", "host=localhost dbname=miracledb sslmode=verify-full sslrootcert="+s.ca.File+" port="+port+" "+login)
}

func contains(t *testing.T, got string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(got, want) {
			t.Errorf("got\n%.3000s\nwant %q in it", got, want)
		}
	}
}

// brokersOf returns what a Kafka client is told, or its error.
func (s *site) brokersOf(options ...kgo.Opt) string {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers("localhost:"+s.kafka), kgo.RequestRetries(0))...)
	if err != nil {
		return err.Error()
	}
	defer c.Close()
	m, err := kadm.NewClient(c).BrokerMetadata(s.t.Context())
	if err != nil {
		return "refused: " + err.Error()
	}
	told := ""
	for _, b := range m.Brokers {
		told += fmt.Sprintf("%s:%d ", b.Host, b.Port)
	}
	return told
}

func (s *site) overTLS() kgo.Opt { return kgo.DialTLSConfig(&tls.Config{RootCAs: s.ca.Pool()}) }

var rootSASL = kgo.SASL(scram.Auth{User: "miracledb", Pass: rootPassword}.AsSha256Mechanism())

// closed checks that no listener serves a client of this machine in clear, or one without credentials.
func (s *site) closed() {
	t := s.t
	t.Helper()
	for _, path := range []string{"/", "/readyz", "/v1/me", "/metrics", "/registry/subjects"} {
		contains(t, s.ask("GET", "http://localhost:"+s.http+path, "", asRoot, "X-Forwarded-Proto: https"), "403", "requires TLS")
	}
	for _, path := range []string{"/v1/me", "/v1/health", "/metrics", "/registry/subjects", "/mcp", "/v1/subscribe", "/v1/cluster"} {
		contains(t, s.ask("GET", s.url()+path, ""), "401")
	}
	contains(t, s.ask("GET", s.url()+"/v1/me", "", basic("free", "")), "401")
	contains(t, s.psql(s.pg, "user=miracledb sslmode=disable password="+rootPassword, ""), "requires TLS")
	contains(t, s.psql(s.pg, "user=free", ""), "no password supplied")
	contains(t, s.psql(s.pg, "user=miracledb password="+rootPassword, "SELECT 'in';"), "in")
	contains(t, s.brokersOf(rootSASL), "refused")
	contains(t, s.brokersOf(s.overTLS()), "refused")
}

func TestSecureServer(t *testing.T) {
	s := newSite(t, testenv.NewAuthority(t))
	for flags, want := range map[string]string{"--trust 10.0.0.0/8": "--trust", "--kafka-auth none": "--kafka-auth", "--pprof 127.0.0.1:0": "--pprof",
		"--cluster 127.0.0.1:1": "--cluster-tls-cert", "--tls-cert= --tls-key=": "needs a certificate", "--advertise localhost:0": "1 to 65535", "--trusted-proxies x": "not a network"} {
		args := append(strings.Fields(s.printed("sh")+" --data "+s.dir+"/unused"), strings.Fields(flags)...)
		contains(t, s.run("", append([]string{s.bin}, args[1:]...)...), want, "exit status")
	}
	s.serve("--advertise", "")
	contains(t, s.sql("CREATE USER free; CREATE TABLE t (n int); CREATE MATERIALIZED VIEW v AS SELECT 1 / n FROM t"), "200")
	s.closed()
	contains(t, s.brokersOf(s.overTLS(), rootSASL), "localhost:"+s.kafka)

	contains(t, s.run("m²\n", s.bin, "user", "create", "ann", "--brokers", "localhost:"+s.kafka), "notice", "created user ann")
	contains(t, s.psql(s.pg, "user=ann password=m²", "SELECT current_user;"), "ann")
	contains(t, s.run("", s.bin, "topic", "list", "--brokers", "localhost:"+s.kafka, "--user", "ann", "--password-file", s.write("ann.txt", "m²"), "--json"), "[]")
	for _, want := range []string{"wrong user name", "wrong user name", "wrong user name", "wrong user name", "wrong user name", "too many failed logins"} {
		contains(t, s.run("", s.bin, "topic", "list", "--brokers", "localhost:"+s.kafka, "--user", "bob"), want)
	}
	contains(t, s.run("", s.bin, "token", "create", "--role", "ann", "--server", s.url()), "mdb_")
	contains(t, s.run("", s.bin, "token", "list", "--server", s.url(), "--tls-ca", testenv.NewAuthority(t).File), "certificate is not accepted")
	contains(t, s.run("", s.bin, "sql", "SELECT 'over ' || version FROM pg_stat_ssl", "--pg", "localhost:"+s.pg, "--tls-ca", s.ca.File), "over TLS")
	contains(t, s.run("", s.bin, "sql", "SELECT 1", "--pg", "localhost:"+s.pg, "--tls-ca", testenv.NewAuthority(t).File), "certificate is not accepted")
	audit := func() string { return s.sql("SELECT _value FROM __audit") }
	s.until("the audit", func() bool { return strings.Contains(audit(), "created token") })
	contains(t, audit(), `set the SCRAM-SHA-512 credential of user \\\"ann`, `\"address\":\"127.0.0.1\",\"detail\":\"CREATE USER free`)
	contains(t, s.ask("GET", s.url()+"/v1/health", "", asRoot), `"open":[]`, "the certificate of --tls-cert expires")

	contains(t, s.sql("SELECT 1 / 0"), "22012")
	contains(t, s.sql("SELEKT"), "42601")
	contains(t, s.sql("INSERT INTO t VALUES (0)"), "200")
	contains(t, s.ask("POST", s.url()+"/v1/backups", `{"repo":"`+s.dir+`/repo"}`, asRoot), "200")
	contains(t, s.sql("CREATE TABLE e (n int) WITH (append_only); CREATE PUBLICATION p FOR TABLE t; CREATE USER watcher PASSWORD 'x'; ALTER ROLE ann SET miracledb.statements_per_second = 0.001"), "200")
	s.psql(s.pg, "user=ann password=m²", "SELECT 1; SELECT 1;")
	s.run("x\n", s.bin, "produce", "e", "--brokers", "localhost:"+s.kafka)
	contains(t, s.sql(`CREATE SCHEMA a; CREATE SCHEMA "a.b"; CREATE MATERIALIZED VIEW a."b.c" AS TABLE t; CREATE MATERIALIZED VIEW "a.b".c AS TABLE t`), "200")
	s.until("both views with dots", func() bool {
		metrics := s.ask("GET", s.url()+"/metrics", "", asRoot)
		return strings.Contains(metrics, `relation="a.b.c"`) && strings.Contains(metrics, `relation="\"a.b\".c"`)
	})
	s.metricsFitRules()
}

// metricsFitRules checks that the server has each metric that the alerts and the dashboard ask for, and the manual a remedy for each alert.
func (s *site) metricsFitRules() {
	t, metrics := s.t, ""
	s.until("the view's fault and the rejected record", func() bool {
		metrics = s.ask("GET", s.url()+"/metrics", "", asRoot)
		return strings.Contains(metrics, `relation="public.v"} 1`) && strings.Contains(metrics, "miracledb_rejected_records_total{")
	})
	contains(t, metrics, `miracledb_sql_errors_total{class="22"} 1`, `miracledb_sql_errors_total{class="42"}`, `miracledb_view_stopped{database="miracledb",relation="public.v"} 0`)
	if got := s.ask("GET", s.url()+"/metrics", "", basic("watcher", "x")); !strings.HasPrefix(got, "200") || strings.Contains(got, `publication="p"`) {
		t.Errorf("a role that does not monitor the server gets %.200s", got)
	}
	needsPostgres := map[string]bool{"miracledb_subscription_state": true, "miracledb_subscription_differing_tables": true, "miracledb_subscription_retained_bytes": true}
	rules, dashboard := contentOf(t, "alerts.yaml"), contentOf(t, "grafana.json")
	for _, name := range regexp.MustCompile(`\b(miracledb|process|kafka_server|kafka_log)_\w+`).FindAllString(rules+dashboard, -1) {
		if !regexp.MustCompile(`(?m)^`+name+`[ {]`).MatchString(metrics) && !needsPostgres[name] {
			t.Errorf("the server has no metric %s", name)
		}
	}
	for _, name := range []string{"backup_last_success_timestamp_seconds", "disk_free_bytes", "engine_resident_memory_bytes", "sql_autocommit_duration_seconds_count"} {
		if !regexp.MustCompile(`(?m)^miracledb_` + name + ` [1-9]`).MatchString(metrics) {
			t.Errorf("miracledb_%s is not above 0", name)
		}
	}
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(rules, -1) {
		contains(t, contentOf(t, "../docs/operate/monitoring.md"), "\n### "+m[1]+"\n")
	}
	if sums := regexp.MustCompile(`brokertopicmetrics_\w+\[`).FindAllString(dashboard, -1); sums != nil {
		t.Errorf("the dashboard adds the total of all topics to the topics: %s", sums)
	}
}

// A follower is as closed as its leader, and a token that the leader revokes ends there.
func TestSecureCluster(t *testing.T) {
	ca := testenv.NewAuthority(t)
	leader, follower := newSite(t, ca), newSite(t, ca)
	member := func(s *site, more ...string) {
		s.serve(append(more, "--cluster", "127.0.0.1:"+s.pooler, "--cluster-tls-cert", "server.pem", "--cluster-tls-key", "server.key", "--cluster-tls-ca", "ca.pem")...)
	}
	member(leader)
	contains(t, leader.sql("CREATE USER free"), "200")
	member(follower, "--join", "127.0.0.1:"+leader.pooler, "--follow", "--advertise", "localhost:19093")
	follower.closed()
	follower.until("both brokers", func() bool {
		return strings.Contains(follower.brokersOf(follower.overTLS(), rootSASL), "localhost:19093")
	})
	contains(t, follower.brokersOf(follower.overTLS(), rootSASL), "localhost:"+leader.kafka)
	contains(t, follower.sql("CREATE TABLE redirected (n int)"), "200")
	var token struct{ ID, Token string }
	if out := follower.run("", follower.bin, "token", "create", "--json", "--server", follower.url()); json.Unmarshal([]byte(out), &token) != nil {
		t.Fatal(out)
	}
	answers := func(status string) func() bool {
		return func() bool {
			return strings.HasPrefix(follower.ask("GET", follower.url()+"/v1/me", "", "Authorization: Bearer "+token.Token), status)
		}
	}
	follower.until("the token", answers("200"))
	contains(t, leader.ask("DELETE", leader.url()+"/v1/tokens/"+token.ID, "", asRoot), "204")
	follower.until("the token's end", answers("4"))
	member(newSite(t, ca), "--join", "127.0.0.1:"+leader.pooler, "--follow", "--secure=false")
	leader.until("a warning about the open member", func() bool {
		return strings.Contains(leader.run("", leader.bin, "cluster", "status", "--server", leader.url()), "--secure")
	})
}

func TestHealthTellsWhatIsOpen(t *testing.T) {
	s := newSite(t, testenv.NewAuthority(t))
	s.serve("--secure=false", "--bootstrap-user=", "--bootstrap-password-file=", "--advertise", "localhost:19092")
	health := func() string { return s.ask("GET", s.url()+"/v1/health", "") }
	const free = `{"severity":"warning","message":"clients of this machine can log in without a password as \"miracledb\""`
	if contains(t, health(), `"open":[`+free, "Kafka clients need no credentials"); strings.Count(health(), free) != 1 {
		t.Errorf("a server without passwords on loopback has an alarm: %s", health())
	}
	contains(t, s.brokersOf(), "localhost:19092")
	if contains(t, s.sql("CREATE USER ann PASSWORD 'x'"), "200"); strings.Count(health(), free) != 2 {
		t.Errorf("a superuser without a password beside other users is no alarm: %s", health())
	}
	if got := s.ask("GET", s.url()+"/v1/health", "", basic("ann", "x")); strings.Contains(got, "without a password") {
		t.Errorf("any role learns what is open: %s", got)
	}
}

// Over a Kafka cluster there is no stopped directory to set the first password in, so --bootstrap-user does.
func TestSecureOverBrokers(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("starts Apache Kafka: make conformance")
	}
	s := newSite(t, testenv.NewAuthority(t))
	command := strings.Replace(s.printed("sh"), "--kafka 127.0.0.1:"+s.kafka, "--brokers "+testenv.Kafka(t), 1)
	s.start(s.ready, append([]string{s.bin}, strings.Fields(command)[1:]...)...)
	contains(t, s.sql("CREATE USER free"), "200")
	s.closed()
	contains(t, s.ask("GET", s.url()+"/metrics", "", asRoot), "miracledb_disk_free_bytes", "miracledb_views_lag_seconds")
}
