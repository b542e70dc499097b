package clients

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

func run(t *testing.T, dir string, command ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
}

// script is a user's program, which prints a line when the test is to act.
type script struct {
	t      *testing.T
	cmd    *exec.Cmd
	in     io.Writer
	out    *bufio.Scanner
	stderr bytes.Buffer
}

func start(t *testing.T, dir string, command ...string) *script {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	t.Cleanup(cancel)
	s := &script{t: t, cmd: exec.CommandContext(ctx, command[0], command[1:]...)}
	s.cmd.Dir, s.cmd.Stderr = dir, &s.stderr
	in, err1 := s.cmd.StdinPipe()
	out, err2 := s.cmd.StdoutPipe()
	fixture.MustSucceed(t, errors.Join(err1, err2, s.cmd.Start()))
	s.in, s.out = in, bufio.NewScanner(out)
	s.awaitLine()
	return s
}

func (s *script) awaitLine() {
	if !s.out.Scan() {
		s.t.Fatalf("%s: %v\n%s", s.cmd, s.cmd.Wait(), &s.stderr)
	}
}

func (s *script) finish() {
	_, _ = io.WriteString(s.in, "\n")
	if err := s.cmd.Wait(); err != nil {
		s.t.Errorf("%s: %v\n%s", s.cmd, err, &s.stderr)
	}
}

// installTypeScript packs the client, and returns a new project that has installed the package and has the example page and the scripts.
func installTypeScript(t *testing.T) (project string) {
	_, tools := testenv.NodeProject(t, "typescript")
	source, project := t.TempDir(), t.TempDir()
	run(t, "typescript", "cp", "-r", "package.json", "tsconfig.json", "README.md", "LICENSE", "src", source)
	fixture.MustSucceed(t, os.Symlink(filepath.Join(tools, "node_modules"), filepath.Join(source, "node_modules")))
	run(t, source, "npm", "pack", "--offline")
	packed, _ := filepath.Glob(filepath.Join(source, "*.tgz"))
	fixture.MustSucceed(t, os.WriteFile(filepath.Join(project, "package.json"), []byte(`{"type": "module"}`), 0o644))
	run(t, project, "npm", "install", "--offline", "--no-audit", "--legacy-peer-deps", packed[0])
	for _, name := range []string{"react", "react-dom", "@types", ".bin"} {
		fixture.MustSucceed(t, os.Symlink(filepath.Join(tools, "node_modules", name), filepath.Join(project, "node_modules", name)))
	}
	run(t, ".", "cp", "-r", "testdata/.", "typescript/example/index.html", "typescript/example/orders.tsx", project)
	return project
}

// installPython builds a wheel, and returns a directory in which it is installed beside the script.
func installPython(t *testing.T) (python, project string) {
	python, project = testenv.PythonVenv(t, testenv.PythonLint...), t.TempDir()
	run(t, ".", python, "-m", "pip", "wheel", "--no-index", "--no-deps", "--no-build-isolation", "--wheel-dir", project, "./python")
	run(t, project, python, "-m", "pip", "install", "--no-index", "--no-deps", "--find-links", ".", "--target", ".", "miracledb")
	run(t, ".", "cp", "testdata/user.py", "testdata/ledger.py", "testdata/bank.py", project)
	return python, project
}

func needBrowser(t *testing.T) {
	_, modules := testenv.NodeModules(t, testenv.Playwright...)
	t.Setenv("PLAYWRIGHT", modules)
	t.Setenv("CHROMIUM", testenv.Chromium(t))
}

// pagesVariable has the address of the pages that may call the members of a cluster.
const pagesVariable = "MIRACLEDB_TEST_PAGES"

var impatient = nodetest.NewVariant("impatient", func(c *node.Config) {
	c.MaxAge, c.HTTPHosts = 3*time.Second, []string{os.Getenv(pagesVariable)}
})

const createLedger = "CREATE TABLE ledger (account text, id text NOT NULL, amount int) WITH (append_only, key = 'account', event_id = 'id')"

// The installed clients, and a browser's EventSource, go on after the cluster has been without a leader.
func TestThroughAFailover(t *testing.T) {
	needBrowser(t)
	project := installTypeScript(t)
	python, pythonProject := installPython(t)
	pages := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer pages.Close()
	t.Setenv(pagesVariable, pages.Listener.Addr().String())
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 3, Variant: impatient})
	nodetest.Exec(t, cluster.Connect(t), createLedger, "CREATE TABLE js (n int) WITH (append_only)", "CREATE TABLE py (n int) WITH (append_only)", "CREATE TABLE t AS SELECT 1 AS n")
	leader := cluster.Leader(t)
	others := cluster.Others(leader)
	var created struct{ Token string }
	fixture.MustSucceed(t, json.Unmarshal([]byte(fixture.MustAsk(t, leader.HTTP, "POST", "/v1/tokens", `{"expires": "1h"}`)), &created))
	args := []string{created.Token, "http://" + leader.HTTP, "http://" + others[0].HTTP, "http://" + others[1].HTTP}
	js, py := start(t, project, append([]string{"node", "user.mjs"}, args...)...), start(t, pythonProject, append([]string{python, "user.py"}, args...)...)
	browser := start(t, project, "node", "events.mjs", "http://"+others[0].HTTP)
	run(t, project, "node_modules/.bin/esbuild", "bank.ts", "--bundle", "--format=iife", "--global-name=bank", "--outfile=bank.js")
	banks := []*script{start(t, project, append([]string{"node", "bank.mjs", pages.URL}, args...)...), start(t, pythonProject, append([]string{python, "bank.py"}, args...)...)}
	cluster.Isolate(others[0])
	leader.Kill()
	browser.awaitLine()
	cluster.Heal()
	nodetest.Exec(t, cluster.Connect(t), "UPDATE t SET n = 2")
	for _, s := range append(banks, js, py, browser) {
		s.finish()
	}
}

func TestExampleWithTwoUsersThroughARestart(t *testing.T) {
	needBrowser(t)
	project := installTypeScript(t)
	run(t, project, "node_modules/.bin/tsc", "--strict", "--noEmit", "--skipLibCheck", "--module", "nodenext", "--jsx", "react-jsx", "orders.tsx")
	run(t, project, "node_modules/.bin/esbuild", "orders.tsx", "--bundle", "--jsx=automatic", "--outdir=.")
	pages := httptest.NewServer(http.FileServer(http.Dir(project)))
	defer pages.Close()
	config := node.Config{Data: filepath.Join(t.TempDir(), "data"), HTTPHosts: []string{pages.Listener.Addr().String()}}
	s := nodetest.StartWith(t, config)
	schema, err := os.ReadFile("typescript/example/schema.sql")
	fixture.MustSucceed(t, err)
	nodetest.Exec(t, s.Connect(t), string(schema))
	var address atomic.Value // a restart changes the server's port
	address.Store(s.HTTP)
	front := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", address.Load().(string) }})
	defer front.Close()
	_, port, _ := net.SplitHostPort(front.Listener.Addr().String())
	browser := start(t, project, "node", "example.mjs", pages.URL+"/?port="+port)
	s.Stop(t)
	address.Store(nodetest.StartWith(t, config).HTTP)
	browser.finish()
}

// repeating returns a proxy that sends a request twice if its body says "lose", as a browser does whose first answer is lost.
func repeating(t *testing.T, address string) string {
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", address }}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if bytes.Contains(body, []byte("lose")) {
			r.Body = io.NopCloser(bytes.NewReader(body))
			proxy.ServeHTTP(httptest.NewRecorder(), r)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	return front.URL
}

func TestCommandsFollowersAndFaults(t *testing.T) {
	s := nodetest.Start(t)
	var created struct{ Token string }
	fixture.MustSucceed(t, json.Unmarshal([]byte(fixture.MustAsk(t, s.HTTP, "POST", "/v1/tokens", `{"expires": "1h"}`)), &created))
	url := repeating(t, s.HTTP)
	t.Run("TypeScript", func(t *testing.T) {
		project := installTypeScript(t)
		run(t, project, "ls", "node_modules/@miracledb/client/README.md", "node_modules/@miracledb/client/LICENSE")
		run(t, project, "node_modules/.bin/tsc", "--strict", "--noEmit", "--skipLibCheck", "--target", "es2022", "--moduleResolution", "node10", "--jsx", "react-jsx", "orders.tsx", "bank.ts")
		run(t, project, "node", "ledger.mjs", created.Token, url)
	})
	t.Run("Python", func(t *testing.T) {
		python, project := installPython(t)
		run(t, project, python, "ledger.py", created.Token, url)
	})
}

func TestHiddenResultForgetsItsUser(t *testing.T) {
	needBrowser(t)
	project := installTypeScript(t)
	run(t, project, "node_modules/.bin/esbuild", "hidden.jsx", "--bundle", "--jsx=automatic", "--outdir=blank")
	pages := httptest.NewServer(http.FileServer(http.Dir(filepath.Join(project, "blank"))))
	defer pages.Close()
	s := nodetest.StartWith(t, node.Config{HTTPHosts: []string{pages.Listener.Addr().String()}})
	nodetest.Exec(t, s.Connect(t), "CREATE USER ann PASSWORD 'secret'; CREATE USER bob PASSWORD 'secret'")
	run(t, project, "node", "hidden.mjs", pages.URL+"/?url=http://"+s.HTTP)
}

// TestWatermill runs Watermill's suite in a copy of the module. The long suite uses its full sizes, and kills the server.
func TestWatermill(t *testing.T) {
	testenv.GoModules(t, "watermill")
	module := t.TempDir()
	fixture.MustSucceed(t, os.CopyFS(module, os.DirFS("watermill")))
	p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"))
	restarter := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { p = p.Restart(t).Await(t) }))
	defer restarter.Close()
	t.Setenv("MIRACLEDB_TEST_BROKER", p.Kafka)
	if t.Setenv("CGO_ENABLED", "0"); testenv.Conformance() {
		t.Setenv("MIRACLEDB_TEST_RESTART", "curl -s "+restarter.URL)
	}
	run(t, module, "go", "test", "-count=1", "-parallel=4", "-timeout=8m", "-short="+strconv.FormatBool(!testenv.Conformance()), ".")
}
