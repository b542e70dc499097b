package studio

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

func get(t *testing.T, method, path string, header ...string) *http.Response {
	t.Helper()
	next := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) })
	r := httptest.NewRequest(method, path, nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	Handler(next).ServeHTTP(w, r)
	return w.Result()
}

// Pages get the application, files themselves, and all else is the door's.
func TestHandler(t *testing.T) {
	for _, c := range []struct {
		method, path string
		status       int
		mime         string
	}{
		{"GET", "/", 200, "text/html; charset=utf-8"},
		{"HEAD", "/", 200, "text/html; charset=utf-8"},
		{"GET", "/relations/public/a%2Fb", 200, "text/html; charset=utf-8"},
		{"GET", "/studio/studio.js", 200, "text/javascript; charset=utf-8"},
		{"GET", "/studio/absent.js", http.StatusTeapot, ""},
		{"GET", "/studio/../handler.go", http.StatusTeapot, ""},
		{"POST", "/", http.StatusTeapot, ""},
		{"GET", "/v1/schema", http.StatusTeapot, ""},
		{"GET", "/healthz", http.StatusTeapot, ""},
	} {
		a := get(t, c.method, c.path)
		if a.StatusCode != c.status || a.Header.Get("Content-Type") != c.mime {
			t.Errorf("%s %s: %d %s, want %d %s", c.method, c.path, a.StatusCode, a.Header.Get("Content-Type"), c.status, c.mime)
		}
	}
}

func TestPageNamesItsFilesRelatively(t *testing.T) {
	page, err := io.ReadAll(get(t, "GET", "/relations/public/a%2Fb").Body)
	if want := `src="./../../studio/studio.js"`; err != nil || !strings.Contains(string(page), want) {
		t.Errorf("%v\n%s\nwant %s", err, page, want)
	}
}

func TestUnchangedFileIsNotSentAgain(t *testing.T) {
	first := get(t, "GET", "/")
	if again := get(t, "GET", "/", "If-None-Match", first.Header.Get("ETag")); again.StatusCode != http.StatusNotModified {
		t.Errorf("status %d, want 304", again.StatusCode)
	}
}

// A first visit loads index.html and what it names. It stays small, and comes from this server alone.
func TestFirstLoadIsSmall(t *testing.T) {
	const most = 250 << 10
	page, err := io.ReadAll(get(t, "GET", "/").Body)
	if err != nil {
		t.Fatal(err)
	}
	size := len(page)
	for _, m := range regexp.MustCompile(`(?:src|href)="([^"]+)"`).FindAllStringSubmatch(string(page), -1) {
		if !strings.HasPrefix(m[1], "./studio/") {
			t.Errorf("the page loads %s", m[1])
			continue
		}
		a := get(t, "GET", m[1][1:], "Accept-Encoding", "gzip, br")
		packed, err := io.ReadAll(a.Body)
		if err != nil || a.StatusCode != http.StatusOK {
			t.Fatalf("%s: status %d, %v", m[1], a.StatusCode, err)
		}
		size += len(packed)
		if a.Header.Get("Content-Encoding") == "gzip" {
			if z, err := gzip.NewReader(strings.NewReader(string(packed))); err != nil {
				t.Error(err)
			} else if _, err := io.Copy(io.Discard, z); err != nil {
				t.Error(err)
			}
		}
	}
	t.Logf("%d KiB", size>>10)
	if size > most {
		t.Errorf("a first visit loads %d bytes, over %d", size, most)
	}
}
