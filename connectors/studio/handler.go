package studio

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"sync"
)

//go:embed web/dist
var built embed.FS

// pages are the first parts of the paths that the application shows itself: all of them get the same index.html.
var pages = map[string]bool{"": true, "relations": true, "streams": true, "pipeline": true, "diagram": true, "backups": true,
	"health": true, "cluster": true, "import": true, "cdc": true, "api": true}

// policy lets the page load and call its own server only. Styles are inline because the editor writes its own.
const policy = "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data: blob:; object-src 'none'; " +
	"base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

// file is a built file, ready to be sent.
type file struct {
	plain, packed []byte // packed by gzip, nil where that saves nothing
	mime          string
	etag          string
}

// files are the built files by their path under web/dist.
var files = sync.OnceValue(func() map[string]*file {
	all := map[string]*file{}
	root, err := fs.Sub(built, "web/dist")
	if err == nil {
		err = fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			b, err := fs.ReadFile(root, name)
			if err == nil {
				all[name] = newFile(name, b)
			}
			return err
		})
	}
	if err != nil {
		panic(err) // the files are in the binary
	}
	all["flights.jsonl.gz"] = newFile("flights.jsonl.gz", Flights)
	return all
})

func newFile(name string, b []byte) *file {
	sum := sha256.Sum256(b)
	f := &file{plain: b, mime: mime.TypeByExtension(path.Ext(name)), etag: `"` + hex.EncodeToString(sum[:12]) + `"`}
	var packed bytes.Buffer
	w, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err == nil {
		_, err = w.Write(b)
	}
	if err == nil && w.Close() == nil && packed.Len() < len(b)*9/10 {
		f.packed = packed.Bytes()
	}
	return f
}

// Handler serves the studio's pages and files, and leaves all other requests to next.
func Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			if f := find(r.URL); f != nil {
				f.serve(w, r)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// find returns the file of a URL's path, nil for one that is not the studio's.
func find(u *url.URL) *file {
	if name, ok := strings.CutPrefix(u.Path, "/studio/"); ok {
		return files()[name]
	}
	first, _, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	if depth := strings.Count(u.EscapedPath(), "/") - 1; pages[first] && depth >= 0 && depth <= maxDepth {
		return indexes()[depth]
	}
	return nil
}

// maxDepth bounds the parts of a page's path.
const maxDepth = 15

// indexes are index.html by the depth of a page's path. They name their files relatively, so a proxy may serve them under any path.
var indexes = sync.OnceValue(func() (all [maxDepth + 1]*file) {
	for depth := range all {
		up := `="./` + strings.Repeat("../", depth) + "studio/"
		all[depth] = newFile("index.html", bytes.ReplaceAll(files()["index.html"].plain, []byte(`="./`), []byte(up)))
	}
	return all
})

func (f *file) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("ETag", f.etag)
	h.Set("Cache-Control", "no-cache") // kept, and asked for again with its ETag
	h.Set("Vary", "Accept-Encoding")
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	if strings.Contains(r.Header.Get("If-None-Match"), f.etag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Type", f.mime)
	body := f.plain
	if f.packed != nil && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = f.packed
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	if r.Method == http.MethodGet {
		_, _ = w.Write(body) // a client that is gone misses nothing
	}
}
