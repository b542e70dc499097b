package webhook

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// net/http reads the environment once, so the client runs in a child process. It never uses a proxy for a loopback address, so the endpoint
// has the unspecified address: a request that bypasses the proxy still stays on this machine, and reaches the same listener.
func TestProxyOfTheEnvironment(t *testing.T) {
	if endpoint := os.Getenv("WEBHOOK_TEST_ENDPOINT"); endpoint != "" {
		c, err := New(Hosts{"0.0.0.0"}, Endpoint{Address: endpoint}, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.Post(t.Context(), "1", nil, []byte("{}")); err != nil {
			t.Fatal(err)
		}
		return
	}
	var proxied atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { proxied.Store(r.URL.IsAbs()) }))
	defer proxy.Close()
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestProxyOfTheEnvironment$")
	child.Env = []string{"HTTP_PROXY=" + proxy.URL, "WEBHOOK_TEST_ENDPOINT=" + strings.Replace(proxy.URL, "127.0.0.1", "0.0.0.0", 1)}
	if out, err := child.CombinedOutput(); err != nil || !proxied.Load() {
		t.Errorf("the proxy got no request: %v\n%s", err, out)
	}
}
