package websocket_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// application is a page that queries, opens a WebSocket and runs the manual's client. It posts what it sees to its own server.
const application = `<script type="module">
let sent = Promise.resolve();
const tell = text => sent = sent.then(() => fetch("/seen", {method: "POST", body: text}));
const report = () => {}, show = rows => tell(JSON.stringify(rows));
await fetch("http://%[1]s/v1/query", {method: "POST", headers: {"Content-Type": "application/json"}, credentials: "include", body: '{"sql": "SELECT 7 AS n"}'})
  .then(r => r.json()).then(a => tell("query " + a.results[0].rows[0].n), () => tell("query refused"));
await new Promise(done => Object.assign(new WebSocket("ws://%[1]s/v1/subscribe?relation=fruit"),
  {onmessage: () => done("socket opened"), onerror: () => done("socket refused")})).then(tell);
%[2]s
events.onerror = () => events.readyState === EventSource.CLOSED && tell("events refused");
</script>`

// In Chromium, a page of a named origin queries and follows a table through a redefinition, with the manual's code. Another origin gets nothing.
func TestBrowserOnAnotherOrigin(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a browser")
	}
	chromium := testenv.Chromium(t)
	manual, err := os.ReadFile("../../docs/reference/http.md")
	if err != nil {
		t.Fatal(err)
	}
	_, code, _ := strings.Cut(string(manual), "```js\n")
	code, _, _ = strings.Cut(code, "```")
	var s *nodetest.Server
	seen := make(chan string, 100)
	pages := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if b, _ := io.ReadAll(r.Body); r.Method == http.MethodPost {
			seen <- string(b)
			return
		}
		w.Header().Set("Content-Type", "text/html")
		_, _ = fmt.Fprintf(w, application, s.HTTP, strings.ReplaceAll(code, "127.0.0.1:8080", s.HTTP))
	})
	named, other := httptest.NewServer(pages), httptest.NewServer(pages)
	t.Cleanup(named.Close)
	t.Cleanup(other.Close)
	origin := strings.Replace(named.Listener.Addr().String(), "127.0.0.1", "localhost", 1)
	s = nodetest.StartWith(t, node.Config{HTTPHosts: []string{"*", origin}})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE fruit (id int PRIMARY KEY)", "INSERT INTO fruit VALUES (1)")
	visit := func(address string) (leave func()) {
		cmd := exec.Command(chromium, "--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking", "--disable-component-update",
			"--remote-debugging-port=0", "--user-data-dir="+t.TempDir(), address)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		return func() {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			_ = cmd.Wait()
		}
	}
	want := func(texts ...string) {
		t.Helper()
		for _, text := range texts {
			select {
			case got := <-seen:
				if got != text {
					t.Fatalf("the page saw %s, want %s", got, text)
				}
			case <-time.After(2 * time.Minute):
				t.Fatalf("the page has not seen %s", text)
			}
		}
	}
	defer visit("http://" + origin)()
	want("query 7", "socket opened", `[{"id":1}]`)
	nodetest.Exec(t, c, "INSERT INTO fruit VALUES (2), (3); DELETE FROM fruit WHERE id < 3")
	want(`[{"id":3}]`)
	nodetest.Exec(t, c, "ALTER TABLE fruit ADD unit text DEFAULT 'kg'")
	want(`[{"id":3,"unit":"kg"}]`)
	defer visit(other.URL)()
	want("query refused", "socket refused", "events refused")
}
