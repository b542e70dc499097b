package nlp

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/sql/expr"
)

const (
	endpointTimeout = 30 * time.Second
	maxReply        = limit.MiB
	// maxReason bounds what an error shows of an endpoint's own message, in bytes.
	maxReason = 300
)

// endpoint is an HTTP service that the operator has named. No session can change it.
type endpoint struct {
	url, keyFile string
	// what, flag and keyFlag name it and its options in errors.
	what, flag, keyFlag string
}

// client follows no redirect, which would take the request's texts to another address.
var client = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

// refusal is an answer other than 200.
type refusal struct {
	code           int
	status, reason string
}

func (r *refusal) Error() string { return strings.TrimSuffix(r.status+": "+r.reason, ": ") }

// post sends a request as JSON and decodes the answer. It ends when the statement is cancelled.
func (e *endpoint) post(ctx *expr.Ctx, request, answer any) error {
	bounded, cancel := context.WithTimeout(context.Background(), endpointTimeout)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- e.send(bounded, request, answer) }()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-tick.C:
			if err := check(ctx); err != nil {
				cancel()
				<-done
				return cancelled{err}
			}
		}
	}
}

// cancelled is an error that is the statement's and not the endpoint's.
type cancelled struct{ error }

func check(ctx *expr.Ctx) error {
	if ctx == nil || ctx.Check == nil {
		return nil
	}
	return ctx.Check()
}

func (e *endpoint) send(ctx context.Context, request, answer any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Close = true // no connection outlives its statement
	req.Header.Set("Content-Type", "application/json")
	if e.keyFile != "" {
		key, err := os.ReadFile(e.keyFile)
		if err != nil {
			return cancelled{errs.SQL(codes.ConfigFile, "the %s's key cannot be read", e.what).WithHint("See %s.", e.keyFlag)}
		}
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(key)))
	}
	resp, err := client.Do(req)
	if failed := (*url.Error)(nil); errors.As(err, &failed) {
		return failed.Err // without the URL, which may have a key
	} else if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(io.LimitReader(resp.Body, int64(maxReply)))
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return &refusal{resp.StatusCode, resp.Status, reasonOf(resp.StatusCode, data)}
	}
	if json.Unmarshal(data, answer) != nil {
		return errors.New("its answer does not have the expected form")
	}
	return nil
}

// reasonOf returns the message of an error in JSON, except one about credentials, which may quote the key.
func reasonOf(code int, data []byte) string {
	var body struct{ Error json.RawMessage }
	if code == http.StatusUnauthorized || code == http.StatusForbidden || json.Unmarshal(data, &body) != nil {
		return ""
	}
	var text string
	var object struct{ Message string }
	_, _ = json.Unmarshal(body.Error, &text), json.Unmarshal(body.Error, &object) // it is one or the other
	text = strings.ReplaceAll(cmp.Or(text, object.Message), "\x00", "")
	return strings.ToValidUTF8(text[:min(len(text), maxReason)], "")
}

// failure turns an error of post into the statement's.
func (e *endpoint) failure(err error) error {
	if c := (cancelled{}); errors.As(err, &c) {
		return c.error
	}
	return errs.SQL(codes.FdwUnableToEstablishConnection, "the %s does not answer: %v", e.what, err).WithHint("The server's %s names it.", e.flag)
}
