package overkafka

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/external"
)

// A start during an outage tries again after reconnectPause, and logs the cause every remindEvery.
const (
	reconnectPause = time.Second
	remindEvery    = time.Minute
)

// awaitCluster connects to a Kafka cluster. If the data directory has used a cluster before, it waits through an outage. With a new
// directory it fails at once, because the address may be wrong.
func (k *overKafka) awaitCluster(ctx context.Context, o external.Options, connect connector) error {
	try := func() error {
		l, inner, err := connect(ctx, o)
		if err == nil {
			k.Log, k.external = l, inner
			k.OnClose(l.Close)
		}
		return err
	}
	known := k.Dir.Meta.Log != ""
	err := try()
	if !known || !errs.Is(err, errs.Unavailable) {
		return err
	}
	defer k.AnswerWhileOpening(ctx, errs.New(errs.Unavailable, "the Kafka cluster is not available").
		WithHint("The server starts when the cluster is back. Its log has the cause."))()
	var told time.Time
	for errs.Is(err, errs.Unavailable) {
		if time.Since(told) >= remindEvery {
			told = time.Now()
			k.Logger.Warn("startup is waiting for the Kafka cluster", "error", err)
		}
		if !clock.Sleep(ctx, reconnectPause) {
			break
		}
		err = try()
	}
	return err
}
