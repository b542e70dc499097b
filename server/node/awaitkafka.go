package node

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/external"
)

// A start during an outage tries again after reconnectPause, and logs the cause every remindEvery.
const (
	reconnectPause = time.Second
	remindEvery    = time.Minute
)

// awaitCluster connects to a Kafka cluster. A directory that has followed one waits through an outage; a new one may have the wrong address.
func (n *Node) awaitCluster(ctx context.Context, o external.Options) error {
	known := n.dir.meta.Log != ""
	err := n.connectCluster(ctx, o)
	if !known || !errs.Is(err, errs.Unavailable) {
		return err
	}
	defer n.answerWhileOpening(ctx, errs.New(errs.Unavailable, "the Kafka cluster is not available").
		WithHint("The server starts when the cluster is back. Its log has the cause."))()
	for told := (time.Time{}); errs.Is(err, errs.Unavailable); err = n.connectCluster(ctx, o) {
		if time.Since(told) >= remindEvery {
			told = time.Now()
			n.slog.Warn("startup is waiting for the Kafka cluster", "error", err)
		}
		if !clock.Sleep(ctx, reconnectPause) {
			break
		}
	}
	return err
}

func (n *Node) connectCluster(ctx context.Context, o external.Options) error {
	if n.config.kafkaMember() {
		return n.openMember(ctx, o)
	}
	if n.config.Follow {
		f, err := external.OpenFollower(ctx, o)
		if err == nil {
			n.Log, n.external = f, f.Log
		}
		return err
	}
	l, err := external.Open(ctx, o)
	if err == nil {
		n.Log, n.external = l, l
	}
	return err
}

// answerWhileOpening gives HTTP clients a reason until stop is called. Nobody is authenticated yet, so it must tell no detail.
func (n *Node) answerWhileOpening(ctx context.Context, reason error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	answer := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/healthz" {
			_, _ = io.WriteString(w, "ok\n")
			return
		}
		w.Header().Set("Retry-After", "1")
		fault.Write(w, reason)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		ln := lend(n.listeners.http)
		defer func() { _ = ln.Close() }()
		if err := serveHTTP(ctx, n.sniffing(ln), http.HandlerFunc(answer), clientLimits(aloneParting)); ctx.Err() == nil && err != nil {
			n.report(err)
		}
	})
	return func() {
		cancel()
		serving.Wait()
	}
}
