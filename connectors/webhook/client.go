package webhook

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
)

const (
	// maxRedirects ends a loop of redirects.
	maxRedirects = 5
	// maxAnswer is how much of an answer is read, so that its connection can be used again.
	maxAnswer = 64 << 10
	// maxRetryAfter bounds the pause that an endpoint can ask for.
	maxRetryAfter = time.Hour
)

// ErrGone is the answer 410, with which an endpoint asks the sender to stop.
var ErrGone = errors.New("the webhook answered 410 Gone, and gets no more requests until the publication is altered or the server restarts")

// Endpoint is where requests go, and how they authenticate. All of it is secret.
type Endpoint struct {
	Address string
	Keys    Keys
	// Authorization is the value of that header, or "" for none.
	Authorization string
}

// Client posts to one endpoint.
type Client struct {
	endpoint  Endpoint
	http      http.Client
	notBefore time.Time
}

// New makes a client; the caller closes it. Errors: those of Hosts.Allow.
func New(hosts Hosts, e Endpoint, timeout time.Duration) (*Client, error) {
	if _, err := hosts.Allow(e.Address); err != nil {
		return nil, err
	}
	redirect := func(next *http.Request, via []*http.Request) error {
		// 301, 302 and 303 turn the POST into a GET, whose success would lose the message.
		if next.Method != http.MethodPost || len(via) > maxRedirects || via[0].URL.Scheme == "https" && next.URL.Scheme != "https" {
			return http.ErrUseLastResponse
		}
		next.Header.Del("Referer")
		if !strings.EqualFold(next.URL.Host, via[0].URL.Host) { // net/http would pass it to a subdomain, and to another port.
			next.Header.Del("Authorization")
		}
		_, err := hosts.Allow(next.URL.String())
		return err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: 30 * time.Second, MaxResponseHeaderBytes: maxAnswer}
	return &Client{endpoint: e, http: http.Client{Transport: transport, Timeout: timeout, CheckRedirect: redirect}}, nil
}

// Post sends a message once. Only a status of 2xx is a success. A header that CheckHeader refuses is an error.
func (c *Client) Post(ctx context.Context, id string, header http.Header, body []byte) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.endpoint.Address, bytes.NewReader(body))
	if err != nil {
		return c.explain(err)
	}
	timestamp := strconv.FormatInt(time.Now().Unix(), 10)
	request.Header = http.Header{"User-Agent": {"MiracleDB"}, "Webhook-Id": {id}, "Webhook-Timestamp": {timestamp}}
	for name, values := range header {
		if err := CheckHeader(name, strings.Join(values, ",")); err != nil {
			return err
		}
		request.Header[http.CanonicalHeaderKey(name)] = values
	}
	if c.endpoint.Authorization != "" {
		request.Header.Set("Authorization", c.endpoint.Authorization)
	}
	if signature := c.endpoint.Keys.sign(id, timestamp, body); signature != "" {
		request.Header.Set("Webhook-Signature", signature)
	}
	answer, err := c.http.Do(request)
	if err != nil {
		return c.explain(err)
	}
	_, _ = io.CopyN(io.Discard, answer.Body, maxAnswer)
	_ = answer.Body.Close()
	if answer.StatusCode == http.StatusGone {
		return ErrGone
	}
	if answer.StatusCode/100 != 2 {
		c.notBefore = time.Now().Add(retryAfter(answer.Header.Get("Retry-After")))
		return fmt.Errorf("the webhook answered %d %s", answer.StatusCode, http.StatusText(answer.StatusCode))
	}
	return nil
}

// NotBefore is the time that the last Retry-After has named.
func (c *Client) NotBefore() time.Time { return c.notBefore }

// retryAfter reads seconds or a date (RFC 9110, 10.2.3).
func retryAfter(header string) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	if at, err := http.ParseTime(header); err == nil {
		return min(time.Until(at), maxRetryAfter)
	}
	return 0
}

// explain keeps of an error what quotes neither the address nor the answer.
func (c *Client) explain(err error) error {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return fmt.Errorf("the webhook's redirect was refused: %w", e)
	}
	if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() {
		return fmt.Errorf("the webhook did not answer within %v", c.http.Timeout)
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return fmt.Errorf("the webhook cannot be reached: %w", e)
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("the webhook cannot be trusted: %w", e)
	}
	return errors.New("the webhook sent no valid HTTP response")
}

// Close ends the connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }
