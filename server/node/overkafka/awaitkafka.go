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

// awaitCluster connects to a Kafka cluster. A directory that has followed one waits through an outage; a new one may have the wrong address.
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
	for told := (time.Time{}); errs.Is(err, errs.Unavailable); err = try() {
		if time.Since(told) >= remindEvery {
			told = time.Now()
			k.Logger.Warn("startup is waiting for the Kafka cluster", "error", err)
		}
		if !clock.Sleep(ctx, reconnectPause) {
			break
		}
	}
	return err
}
