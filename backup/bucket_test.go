package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/logtest"
)

// s3Proxy is a proxy in front of a real S3 server. Its fault may answer a request instead, or change it.
type s3Proxy struct {
	url   string
	next  http.Handler
	fault atomic.Pointer[func(http.ResponseWriter, *http.Request) (answered bool)]
}

func startProxy(t *testing.T, target string) *s3Proxy {
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{}
	p := &s3Proxy{next: &httputil.ReverseProxy{Transport: transport, Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = u.Scheme, u.Host }}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f := p.fault.Load(); f == nil || !(*f)(w, r) {
			p.next.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() { server.Close(); transport.CloseIdleConnections() })
	p.url = server.URL
	return p
}

func (p *s3Proxy) set(f func(http.ResponseWriter, *http.Request) bool) { p.fault.Store(&f) }

func (p *s3Proxy) open(t *testing.T) *Bucket {
	t.Helper()
	s, err := Open("s3://bucket/" + t.Name() + "?endpoint=" + p.url)
	if err != nil {
		t.Fatal(err)
	}
	return s.(*Bucket)
}

func wantError(t *testing.T, err error, kind errs.Kind, text string) {
	t.Helper()
	if !errs.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v (%v), want %v with %q", err, errs.KindOf(err), kind, text)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestBucket(t *testing.T) {
	server := testenv.SeaweedFS(t)
	for name, test := range map[string]func(*testing.T, *s3Proxy){
		"contract": func(t *testing.T, p *s3Proxy) { storeContract(t, p.open(t)) },
		"leases":   leases, "lostLease": lostLease, "twoPhases": twoPhases, "faults": bucketFaults, "outage": outage,
	} {
		t.Run(name, func(t *testing.T) { test(t, startProxy(t, server.S3)) })
	}
}

func TestAnEndpointKeepsTheRegionOfAProfile(t *testing.T) {
	config := filepath.Join(t.TempDir(), "config")
	must(t, os.WriteFile(config, []byte("[profile near]\nregion = eu-north-1\n[profile bare]\noutput = json\n"), 0o600))
	for name, value := range map[string]string{"AWS_CONFIG_FILE": config, "AWS_REGION": "", "AWS_DEFAULT_REGION": "", "AWS_EC2_METADATA_DISABLED": "true"} {
		t.Setenv(name, value)
	}
	for profile, want := range map[string]string{"near": "eu-north-1", "bare": "us-east-1"} {
		t.Setenv("AWS_PROFILE", profile)
		s, err := Open("s3://bucket?endpoint=http://127.0.0.1:1") // Opening sends no request.
		must(t, err)
		if got := s.(*Bucket).client.Options().Region; got != want {
			t.Errorf("profile %s has the region %q, want %q", profile, got, want)
		}
	}
}

func TestStoreContract(t *testing.T) {
	plain, _ := repository(t)
	storeContract(t, plain)
	other, _ := repository(t)
	s, err := Unlock(ctx, other, testKey(1), true)
	must(t, err)
	storeContract(t, s)
}

func storeContract(t *testing.T, s Store) {
	var winners atomic.Int32
	var racers sync.WaitGroup
	for i := range 8 {
		racers.Go(func() {
			if err := s.Create(ctx, "a/b/one", []byte{byte(i), 1, 2}); err == nil {
				winners.Add(int32(100 + i))
			} else if !errs.Is(err, errs.Exists) {
				t.Error(err)
			}
		})
	}
	racers.Wait()
	if got, err := s.Get(ctx, "a/b/one", 3); err != nil || int32(got[0])+100 != winners.Load() {
		t.Fatal(got, err, winners.Load())
	}
	_, err := s.Get(ctx, "a/b/one", 2)
	wantError(t, err, errs.Limit, "over the limit")
	must(t, errors.Join(s.Put(ctx, "a/a", []byte("x")), s.Put(ctx, "a/a", []byte("xy")), s.Put(ctx, "ab/c", nil)))
	if got, err := s.List(ctx, "a/"); err != nil || len(got) != 2 || got[0].Name != "a/a" || got[0].Size != 2 || got[1].Name != "a/b/one" {
		t.Fatal(got, err)
	}
	if got, err := s.Stat(ctx, "a/a"); err != nil || got.Size != 2 {
		t.Fatal(got, err)
	}
	must(t, errors.Join(s.Delete(ctx, "a/a"), s.Delete(ctx, "a/a")))
	_, err = s.Get(ctx, "a/a", 9)
	wantError(t, err, errs.NotFound, "a/a")

	src := startSource(t)
	a, b := src.fill(200)
	src.backup(s)
	src.more(a, b, 20)
	if m := src.backup(s); m.Previous == "" || m.NewBlocks != 1 {
		t.Fatalf("%+v", m.Summary)
	}
	if r := verify(t, s, Sandbox); len(r.Faults) > 0 || r.Backups != 2 || r.Unused != 0 {
		t.Fatalf("%+v", r)
	}
	_, data := restore(t, s, Target{Latest: true})
	same(t, data, logtest.Entries(t, src, log.Position{}))
}

func leases(t *testing.T, p *s3Proxy) {
	first, second := p.open(t), p.open(t)
	release, err := first.Lock(ctx)
	must(t, err)
	_, err = second.Lock(ctx)
	wantError(t, err, errs.Unavailable, "another backup or prune is running")
	must(t, errors.Join(first.Held(ctx), release()))
	release, err = second.Lock(ctx)
	must(t, err)

	// The answer to a renewal is lost, and it is sent again.
	var once atomic.Bool
	p.set(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPut && once.CompareAndSwap(false, true) {
			p.next.ServeHTTP(httptest.NewRecorder(), r)
			w.WriteHeader(http.StatusInternalServerError)
			return true
		}
		return false
	})
	must(t, second.Held(ctx))
	takeOver(t, first)
	if err := second.Held(ctx); !errors.Is(err, errLeaseLost) {
		t.Fatal(err)
	}
	must(t, release())

	p.set(func(w http.ResponseWriter, r *http.Request) bool { // a server without conditional writes
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, leaseFolder) {
			answer := httptest.NewRecorder()
			p.next.ServeHTTP(answer, r)
			return true
		}
		return false
	})
	_, err = first.Lock(ctx)
	wantError(t, err, errs.Unsupported, "ignores conditional writes")
}

// takeOver takes and releases the lock as soon as the holder's lease is older than a moment.
func takeOver(t *testing.T, b *Bucket) {
	b.lease.term = 900 * time.Millisecond
	defer func() { b.lease.term = leaseTerm }()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		release, err := b.Lock(ctx)
		if err == nil {
			must(t, release())
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// A backup is paused for longer than its lease, and a prune runs meanwhile. Its second attempt takes over the blocks of the first.
func lostLease(t *testing.T, p *s3Proxy) {
	store, s := p.open(t), startSource(t)
	s.fill(100)
	o, attempts := s.options(store, false), 0
	o.Progress = func(done, total int64) {
		if done == total {
			if attempts++; attempts == 1 {
				takeOver(t, p.open(t))
			}
		}
	}
	_, err := Create(ctx, o)
	if r := verify(t, store, Full); err != nil || attempts != 2 || r.Backups != 1 || r.Unused != 0 || len(r.Faults) > 0 {
		t.Fatalf("%v after %d attempts: %+v", err, attempts, r)
	}
}

func twoPhases(t *testing.T, p *s3Proxy) {
	store, s := p.open(t), startSource(t)
	s.fill(200)
	first := s.backup(store)
	blocks := blocksOf(t, store, first)
	must(t, store.Delete(ctx, first.object())) // as if it had been killed before its manifest
	now := clock.NewManual(epochStart)
	prune := func() Pruned {
		gone, err := Prune(ctx, PruneOptions{Store: store, Clock: now})
		must(t, err)
		return gone
	}
	if gone := prune(); gone.Blocks != 0 || gone.Pending < first.Stored {
		t.Fatalf("%+v", gone)
	}
	s.clock.Advance(unusedGrace / 2) // too late to take those blocks over
	second := s.backup(store)
	if again := blocksOf(t, store, second); again[0].SHA256 != blocks[0].SHA256 || again[0].object() == blocks[0].object() {
		t.Fatalf("a listed block was stored again as %s", again[0].object())
	}
	if now.Advance(unusedGrace - time.Second); prune().Blocks != 0 {
		t.Fatal("removed within a day")
	}
	now.Advance(time.Second)
	if gone := prune(); gone.Blocks != len(blocks) || gone.Pending != 0 {
		t.Fatalf("%+v", gone)
	}
	// A full backup repairs a block under its name.
	must(t, store.Put(ctx, blocksOf(t, store, second)[1].object(), []byte("damage")))
	s.backup(store, true)
	if r := verify(t, store, Full); len(r.Faults) > 0 || r.Unused != 0 {
		t.Fatalf("%+v", r)
	}
}

// The store refuses each request several times, and an upload without a checksum always, as a bucket with Object Lock does.
func outage(t *testing.T, p *s3Proxy) {
	store, s := p.open(t), startSource(t)
	s.fill(10)
	var refusals sync.Map
	p.set(func(w http.ResponseWriter, r *http.Request) bool {
		count, _ := refusals.LoadOrStore(r.Method+r.URL.Path, new(atomic.Int32))
		statuses := []int{http.StatusConflict, http.StatusServiceUnavailable, http.StatusInternalServerError, http.StatusTooManyRequests}
		if n := int(count.(*atomic.Int32).Add(1)); r.Method == http.MethodPut && r.Header.Get("Content-MD5") == "" {
			w.WriteHeader(http.StatusBadRequest)
		} else if n <= len(statuses) && strings.HasSuffix(r.URL.Path, blockSuffix) {
			w.WriteHeader(statuses[n-1])
		} else {
			return false
		}
		return true
	})
	s.backup(store)
	_, data := restore(t, store, Target{Latest: true})
	same(t, data, logtest.Entries(t, s, log.Position{}))
}

func bucketFaults(t *testing.T, p *s3Proxy) {
	store, s := p.open(t), startSource(t)
	a, b := s.fill(100)
	s.backup(store)
	restoring := func() error {
		_, err := Restore(ctx, RestoreOptions{Store: store, Data: filepath.Join(t.TempDir(), "data"), Target: Target{Latest: true}})
		return err
	}
	var short atomic.Int32
	p.set(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, blockSuffix) || short.Add(-1) < 0 {
			return false
		}
		answer := httptest.NewRecorder()
		p.next.ServeHTTP(answer, r)
		w.Header().Set("Content-Length", answer.Header().Get("Content-Length"))
		_, _ = w.Write(answer.Body.Bytes()[:answer.Body.Len()/2])
		return true
	})
	short.Store(4)
	must(t, restoring())
	store.patience = 0
	short.Store(1000)
	wantError(t, restoring(), errs.Unavailable, "the answer broke off")

	s.more(a, b, 10)
	p.set(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPut || !strings.HasSuffix(r.URL.Path, blockSuffix) {
			return false
		}
		w.WriteHeader(http.StatusInsufficientStorage)
		_, _ = io.Copy(w, bytes.NewBufferString(`<Error><Code>StorageFull</Code><Message>no space left</Message></Error>`))
		return true
	})
	_, err := Create(ctx, s.options(store, false))
	wantError(t, err, errs.Unavailable, "no space left")

	p.set(func(_ http.ResponseWriter, r *http.Request) bool { <-r.Context().Done(); return true })
	store.timeout = 100 * time.Millisecond
	wantError(t, restoring(), errs.Unavailable, "did not answer in time")
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	_, err = List(canceled, store)
	wantError(t, err, errs.Canceled, "listing")

	p.fault.Store(nil)
	missing, err := Open("s3://missing?endpoint=" + p.url)
	must(t, err)
	_, err = Unlock(ctx, missing, nil, false)
	wantError(t, err, errs.Unavailable, "does not exist")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	_, err = List(ctx, p.open(t))
	wantError(t, err, errs.Unavailable, "SignatureDoesNotMatch")
}
