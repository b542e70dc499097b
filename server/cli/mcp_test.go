package cli

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// An assistant that starts `miracledb mcp` as its tool reaches the running server.
func TestMCPOverStandardInput(t *testing.T) {
	s := nodetest.Start(t)
	withPassword(t, s)
	root := newRoot()
	root.SetArgs([]string{"mcp", "--server", "http://" + s.HTTP})
	in, ask := io.Pipe()
	root.SetIn(in)
	go func() {
		_, _ = io.WriteString(ask, `{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"t","version":"1"}}}
{"jsonrpc":"2.0","method":"notifications/initialized"}
{"jsonrpc":"2.0","id":2,"method":"tools/call","params":{"name":"query","arguments":{"sql":"SELECT 6 * 7 AS answer"}}}
`)
	}()
	answers, out := io.Pipe()
	root.SetOut(out)
	done := make(chan error)
	go func() { done <- root.ExecuteContext(t.Context()) }()
	lines := bufio.NewScanner(answers)
	for range 2 {
		lines.Scan()
	}
	if !strings.Contains(lines.Text(), `\"rows\":[[42]]`) {
		t.Error(lines.Text())
	}
	_ = ask.Close() // the assistant has gone
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// withPassword gives the server's first role a password, which commands take from the environment.
func withPassword(t *testing.T, s *nodetest.Server) {
	t.Helper()
	nodetest.Exec(t, s.Connect(t), "ALTER ROLE miracledb PASSWORD 'secret'")
	t.Setenv("MIRACLEDB_USER", "miracledb")
	t.Setenv("MIRACLEDB_PASSWORD", "secret")
}

func TestImportWithPassword(t *testing.T) {
	s := nodetest.Start(t)
	withPassword(t, s)
	file := filepath.Join(t.TempDir(), "fruit.csv")
	if err := os.WriteFile(file, []byte("id,name\n1,apple\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, out, fault := call(t, "import", file, "--server", "http://"+s.HTTP); code != 0 || !strings.Contains(out, "1 row is in the new table public.fruit") {
		t.Error(code, out, fault)
	}
}
