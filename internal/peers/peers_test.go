package peers

import (
	"bytes"
	"context"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// start runs a node that echoes calls, at an address or with "" at a new one.
func start(t *testing.T, address string, o Options) (_ *Peers, listening string) {
	t.Helper()
	if address == "" {
		address = testenv.FreeAddress(t)
	}
	l, err := net.Listen("tcp", address)
	must(t, err)
	o.Listener = l
	p, err := Open(o)
	must(t, err)
	p.Handle("echo", func(_ context.Context, request []byte) ([]byte, error) { return request, nil })
	ended := make(chan error, 1)
	go func() { ended <- p.Run(t.Context()) }()
	t.Cleanup(func() { must(t, errors.Join(<-ended, p.Close())) })
	return p, l.Addr().String()
}

func signed(by *testenv.Authority, name string, trusting *testenv.Authority) Options {
	cert, key := by.Issue(pkix.Name{CommonName: name})
	return Options{TLS: certs.Options{Cert: cert, Key: key, ClientCA: trusting.File}}
}

func wantError(t *testing.T, err error, kind errs.Kind, text string) {
	t.Helper()
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != kind || !strings.Contains(e.Error()+"\n"+e.Hint, text) {
		t.Errorf("got %v (%v); want %v with %q", err, errs.KindOf(err), kind, text)
	}
}

func TestCallsAndStreams(t *testing.T) {
	ca := testenv.NewAuthority(t)
	for _, o := range []Options{{}, signed(ca, "node", ca)} {
		server, address := start(t, "", o)
		client, _ := start(t, "", o)
		for _, size := range []int{0, 1, 3 << 20} {
			request := bytes.Repeat([]byte{7}, size)
			if answer, err := client.Call(t.Context(), address, "echo", request); err != nil || !bytes.Equal(answer, request) {
				t.Errorf("%d bytes come back as %d: %v", size, len(answer), err)
			}
		}
		server.HandleStream("count", func(_ context.Context, _ []byte, send func([]byte) error) (err error) {
			buffer := make([]byte, 64<<10)
			for i := 0; err == nil; i++ {
				buffer[0], buffer[len(buffer)-1] = byte(i), byte(i)
				err = send(buffer)
			}
			return err
		})
		n, enough := 0, errors.New("enough")
		err := client.Stream(t.Context(), address, "count", nil, func(p []byte) error {
			if p[0] != byte(n) || p[len(p)-1] != byte(n) {
				return fmt.Errorf("message %d has changed", n)
			}
			// The stream has filled its connection by now.
			if _, err := client.Call(t.Context(), address, "echo", nil); err != nil {
				return err
			}
			if n++; n == 300 {
				return enough
			}
			return nil
		})
		if err != enough {
			t.Error(err)
		}
	}
}

func TestMessageSizes(t *testing.T) {
	p, address := start(t, "", Options{})
	p.Handle("length", func(_ context.Context, request []byte) ([]byte, error) { return fmt.Append(nil, len(request)), nil })
	size := int(limit.Journal + limit.MiB)
	if answer, err := p.Call(t.Context(), address, "length", make([]byte, size)); err != nil || string(answer) != fmt.Sprint(size) {
		t.Errorf("%s: %v", answer, err)
	}
	huge := make([]byte, MaxMessage+1)
	_, err := p.Call(t.Context(), address, "length", huge)
	wantError(t, err, errs.Limit, "larger than")
	p.Handle("huge", func(context.Context, []byte) ([]byte, error) { return huge, nil })
	_, err = p.Call(t.Context(), address, "huge", nil)
	wantError(t, err, errs.Limit, "larger than")
}

var (
	sentinel = RegisterError("test.sentinel", errs.New(errs.Unavailable, "not the leader"))
	other    = RegisterError("test.other", errs.New(errs.Unavailable, "not the leader")) // only its code differs
	refusal  = RegisterError("test.refusal", errs.New(errs.Denied, "refused"))
)

func TestErrorsSurvive(t *testing.T) {
	p, address := start(t, "", Options{})
	p.Handle("fail", func(context.Context, []byte) ([]byte, error) {
		e := errs.SQL("40001", "höher").WithHint("Retry.").WithDetail("%s", strings.Repeat("x", 1<<20))
		e.Err = sentinel
		return nil, fmt.Errorf("commit: %w", e)
	})
	p.Handle("forward", func(ctx context.Context, _ []byte) ([]byte, error) { return p.Call(ctx, address, "fail", nil) })
	p.Handle("panic", func(context.Context, []byte) ([]byte, error) { panic("broken") })
	for _, method := range []string{"fail", "forward"} {
		_, err := p.Call(t.Context(), address, method, nil)
		e, _ := errors.AsType[*errs.Error](err)
		if err.Error() != "commit: höher: not the leader" || e.Kind != errs.Conflict || e.State != "40001" || e.Hint != "Retry." ||
			!errors.Is(err, sentinel) || errors.Is(err, other) || errors.Is(err, ErrUnreachable) {
			t.Errorf("%s: %v", method, err)
		}
	}
	_, err := p.Call(t.Context(), address, "panic", nil)
	wantError(t, err, errs.Internal, "broken")
	if _, err := p.Call(t.Context(), address, "unknown", nil); !errors.Is(err, ErrUnreachable) {
		t.Error(err)
	}
	_, err = p.Call(t.Context(), "no port", "echo", nil)
	wantError(t, err, errs.Invalid, "HOST:PORT")

	ctx, cancel := context.WithCancel(t.Context())
	p.Handle("wait", func(ctx context.Context, _ []byte) ([]byte, error) {
		cancel()
		<-ctx.Done()
		return nil, ctx.Err()
	})
	if _, err := p.Call(ctx, address, "wait", nil); !errs.Is(err, errs.Canceled) || errors.Is(err, ErrUnreachable) {
		t.Error(err)
	}
}

func TestRefusals(t *testing.T) {
	ours, theirs := testenv.NewAuthority(t), testenv.NewAuthority(t)
	_, secure := start(t, "", signed(ours, "server", ours))
	_, plain := start(t, "", Options{})
	byName := signed(ours, "client", ours)
	byName.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", secure)
	}
	for _, c := range []struct {
		client        Options
		address, text string
	}{
		{signed(theirs, "stranger", ours), secure, "it refuses this node's certificate"},
		{signed(ours, "doubter", theirs), secure, "its certificate is not valid here"},
		{byName, "another.test:7400", "not another.test"},
		{Options{}, secure, "it requires TLS"},
		{signed(ours, "secure", ours), plain, "it does not use TLS"},
	} {
		client, _ := start(t, "", c.client)
		_, err := client.Call(t.Context(), c.address, "echo", nil)
		wantError(t, err, errs.Denied, c.text)
		wantError(t, err, errs.Denied, "--cluster-tls-ca")
	}
	for version, text := range map[int]string{protocol - 1: "an older program", protocol + 1: "a newer program"} {
		client, err := Open(Options{})
		must(t, err)
		client.protocol = version
		_, err = client.Call(t.Context(), plain, "echo", nil)
		wantError(t, err, errs.Unsupported, text)
		client.Close()
	}
}

// elsewhere is a listener that only has an address.
type elsewhere struct{ net.Listener }

func (elsewhere) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero, Port: 7400} }

func TestPlainTextStaysOnLoopback(t *testing.T) {
	_, err := Open(Options{Listener: elsewhere{}})
	wantError(t, err, errs.Invalid, "needs TLS")
	_, err = Open(Options{TLS: certs.Options{Cert: "a", Key: "b"}})
	wantError(t, err, errs.Invalid, "the cluster's authority")
	plain := &Peers{}
	wantError(t, plain.permit("192.0.2.1:7400"), errs.Invalid, "needs TLS") // decides without dialing
	must(t, errors.Join(plain.permit("127.0.0.2:7400"), plain.permit("[::1]:7400")))
}

func TestCertificatesAreReloaded(t *testing.T) {
	old, next := testenv.NewAuthority(t), testenv.NewAuthority(t)
	now := clock.NewManual(time.Now())
	o, renewed := signed(old, "node", old), signed(next, "node", next)
	o.TLS.Clock = now
	p, address := start(t, "", o)
	other, otherAddress := start(t, "", renewed)
	_, err := other.Call(t.Context(), address, "echo", nil)
	wantError(t, err, errs.Denied, "certificate")
	for to, from := range map[string]string{o.TLS.Cert: renewed.TLS.Cert, o.TLS.Key: renewed.TLS.Key, o.TLS.ClientCA: next.File} {
		content, err := os.ReadFile(from)
		must(t, errors.Join(err, os.WriteFile(to, content, 0o600), os.Chtimes(to, time.Time{}, time.Now().Add(time.Hour))))
	}
	now.Advance(time.Minute)
	_, err = other.Call(t.Context(), address, "echo", nil)
	must(t, err)
	_, err = p.Call(t.Context(), otherAddress, "echo", nil)
	must(t, err)
}

func TestFirstCallAfterARestartSucceeds(t *testing.T) {
	client, _ := start(t, "", Options{})
	server, address := start(t, "", Options{})
	_, err := client.Call(t.Context(), address, "echo", nil)
	must(t, errors.Join(err, server.Close()))
	for refused := 0; refused < 5; {
		if _, err = client.Call(t.Context(), address, "echo", nil); errors.Is(err, ErrUnreachable) {
			refused++
		}
		wantError(t, err, errs.Unavailable, address)
	}
	start(t, address, Options{})
	_, err = client.Call(t.Context(), address, "echo", nil)
	must(t, err)
}

// lossy is a connection that discards what it reads once cut is set.
type lossy struct {
	net.Conn
	cut *atomic.Bool
}

func (c lossy) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.cut.Load() {
			return n, err
		}
	}
}

func TestPipe(t *testing.T) {
	var cut atomic.Bool
	p, address := start(t, "", Options{Dial: func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
		return lossy{conn, &cut}, err
	}})
	var mu sync.Mutex
	var got []string
	p.HandlePipe("pipe", func(greeting []byte) (func([]byte) error, error) {
		if string(greeting) != "hello" {
			return nil, refusal
		}
		return func(message []byte) error {
			mu.Lock()
			defer mu.Unlock()
			if got = append(got, string(message)); len(got) == 3 {
				return refusal
			}
			return nil
		}, nil
	})
	err := p.Pipe(t.Context(), address, "pipe", []byte("bye"), func(context.Context, func([][]byte) error) { t.Error("a refused pipe is fed") })
	if !errors.Is(err, refusal) {
		t.Error(err)
	}
	err = p.Pipe(t.Context(), address, "pipe", []byte("hello"), func(_ context.Context, send func([][]byte) error) {
		for i := 0; send([][]byte{[]byte("part"), nil, fmt.Append(nil, i)}) == nil; i++ {
		}
	})
	if mu.Lock(); !errors.Is(err, refusal) || fmt.Sprint(got) != "[part0 part1 part2]" {
		t.Errorf("%v: %v", got, err)
	}
	mu.Unlock()
	err = p.Pipe(t.Context(), address, "pipe", []byte("hello"), func(context.Context, func([][]byte) error) { cut.Store(true) })
	wantError(t, err, errs.Canceled, "no answer")
}
