package backup

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
)

const (
	// outagePatience is how long one request is repeated while the store fails in a way that may pass.
	outagePatience = 5 * time.Minute
	// contactPatience applies instead until the store has answered once, so that a wrong address fails quickly.
	contactPatience = 3 * time.Second
	// quietRetries is how long a request is repeated before anybody is told.
	quietRetries = 2 * time.Second
	// The pause between two attempts doubles from firstPause to longestPause.
	firstPause   = 100 * time.Millisecond
	longestPause = 3 * time.Second
)

type retryObserver struct{}

// NotifyRetries returns a context whose requests to an object store call notify with each failure that they retry, once they have
// failed for a few seconds. Several requests may call it at the same time.
func NotifyRetries(ctx context.Context, notify func(error)) context.Context {
	return context.WithValue(ctx, retryObserver{}, notify)
}

// request runs one request, and repeats it while its failure may pass. It is the only retry policy: the SDK's own is turned off.
// Each attempt has a time limit, which allow extends for a number of bytes.
func (b *Bucket) request(ctx context.Context, doing, name string, f func(ctx context.Context, allow func(bytes int64)) error) error {
	var failingSince time.Time
	backoff := clock.Backoff{First: firstPause, Longest: longestPause}
	for {
		raw := b.attempt(ctx, f)
		if raw == nil || statusOf(raw) != 0 || errors.Is(raw, errBrokeOff) {
			b.answered.Store(true)
		}
		err := b.describeFailure(ctx, doing, name, raw)
		if !errs.Is(err, errs.Unavailable) || !mayPass(raw) {
			return err
		}
		if failingSince.IsZero() {
			failingSince = time.Now()
		}
		waited := time.Since(failingSince)
		if waited >= b.patience || waited >= contactPatience && !b.answered.Load() {
			return err
		}
		if notify, ok := ctx.Value(retryObserver{}).(func(error)); ok && waited >= quietRetries {
			notify(err)
		}
		if pause := backoff.Next(); !clock.Sleep(ctx, pause/2+rand.N(pause/2)) {
			return b.describeFailure(ctx, doing, name, raw)
		}
	}
}

var (
	errTooSlow  = errors.New("the store did not answer in time")
	errBrokeOff = errors.New("the answer broke off")
)

// attempt runs f once under the time limit.
func (b *Bucket) attempt(ctx context.Context, f func(ctx context.Context, allow func(bytes int64)) error) error {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(b.timeout, cancel)
	defer timer.Stop()
	err := f(limited, func(n int64) { timer.Reset(b.timeout + time.Duration(n/slowestRate)*time.Second) })
	if err != nil && limited.Err() != nil {
		return errTooSlow
	}
	return err
}

// statusOf returns the HTTP status of a failed request, or 0 if there was no answer.
func statusOf(err error) int {
	var answer interface{ HTTPStatusCode() int }
	if errors.As(err, &answer) {
		return answer.HTTPStatusCode()
	}
	return 0
}

// codeOf returns S3's error code of a failed request, if it has one.
func codeOf(err error) string {
	var api interface{ ErrorCode() string }
	if errors.As(err, &api) {
		return api.ErrorCode()
	}
	return ""
}

// mayPass reports whether the same request may succeed later without anybody's help.
func mayPass(err error) bool {
	var connection interface{ ConnectionError() bool }
	switch status, code := statusOf(err), codeOf(err); {
	case errors.Is(err, errTooSlow), errors.Is(err, errBrokeOff), errors.Is(err, io.ErrUnexpectedEOF), errors.As(err, &connection):
		return true
	case code == "RequestTimeout", code == "BadDigest": // the body was delayed or damaged on its way
		return true
	case status == http.StatusNotImplemented, status == http.StatusInsufficientStorage:
		return false
	default:
		// S3 asks for a retry after 409. A failure with the status 200 is a body that could not be read.
		return status >= 500 || status == http.StatusOK || status == http.StatusConflict ||
			status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
	}
}
