package studio_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// TestBrowser uses the pages in Chromium, from an empty database on: testdata/browser.mjs.
func TestBrowser(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a browser")
	}
	chromium := testenv.Chromium(t)
	node, modules := testenv.NodeModules(t, testenv.Playwright...)
	script, err := filepath.Abs("testdata/browser.mjs")
	if err != nil {
		t.Fatal(err)
	}
	s := nodetest.Start(t)
	// The script has no Kafka client, and only a produced record can be rejected.
	producer := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		value, _ := io.ReadAll(r.Body)
		fixture.ProduceValues(t, s.Kafka, r.URL.Path[1:], string(value))
	}))
	defer producer.Close()
	cmd := exec.CommandContext(t.Context(), node, script, "http://"+s.HTTP, chromium)
	cmd.Dir, cmd.Env = modules, append(os.Environ(), "PRODUCER="+producer.URL, "SLOWER=5") // other tests run beside this one
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Errorf("the browser: %v\n%s", err, stderr.Bytes())
	}
	ran := 0
	for lines := bufio.NewScanner(bytes.NewReader(out)); lines.Scan(); ran++ {
		var r struct {
			Name, Error string
			Ms          int
		}
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			t.Fatalf("%v: %s", err, lines.Bytes())
		}
		t.Run(r.Name, func(t *testing.T) {
			t.Logf("%d ms", r.Ms)
			if r.Error != "" {
				t.Error(r.Error)
			}
		})
	}
	if ran == 0 {
		t.Error("no test ran")
	}
}
