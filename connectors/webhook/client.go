package webhook

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

const (
	// maxRedirects ends a loop of redirects.
	maxRedirects = 5
	// maxAnswer is how much of an answer is read, so that its connection can be used again.
	maxAnswer = 64 << 10
)

// Key gives the signing key of a secret: the base64 behind "whsec_", or else the text itself.
func Key(secret string) ([]byte, error) {
	encoded, ok := strings.CutPrefix(secret, "whsec_")
	if !ok {
		return []byte(secret), nil
	}
	key, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || len(key) == 0 {
		return nil, errs.SQL(codes.InvalidParameterValue, "a secret that begins with whsec_ must go on in base64")
	}
	return key, nil
}

func sign(key []byte, id, timestamp string, body []byte) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(id + "." + timestamp + "."))
	mac.Write(body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// Client posts to one address.
type Client struct {
	address string
	key     []byte
	http    http.Client
}

// New makes a client; the caller closes it. An empty key leaves requests unsigned. Errors: those of Hosts.Allow.
func New(hosts Hosts, address string, key []byte, timeout time.Duration) (*Client, error) {
	if _, err := hosts.Allow(address); err != nil {
		return nil, err
	}
	redirect := func(next *http.Request, via []*http.Request) error {
		// 301, 302 and 303 turn the POST into a GET, whose success would lose the message.
		if next.Method != http.MethodPost || len(via) > maxRedirects || via[0].URL.Scheme == "https" && next.URL.Scheme != "https" {
			return http.ErrUseLastResponse
		}
		next.Header.Del("Referer")
		_, err := hosts.Allow(next.URL.String())
		return err
	}
	transport := &http.Transport{IdleConnTimeout: 30 * time.Second, MaxResponseHeaderBytes: maxAnswer}
	return &Client{address, key, http.Client{Transport: transport, Timeout: timeout, CheckRedirect: redirect}}, nil
}

// Post sends a JSON body once. Only a status of 2xx is a success.
func (c *Client) Post(ctx context.Context, id string, body []byte) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.address, bytes.NewReader(body))
	if err != nil {
		return c.explain(err)
	}
	timestamp := strconv.FormatInt(time.Now().Unix(), 10)
	request.Header = http.Header{"Content-Type": {"application/json"}, "User-Agent": {"MiracleDB"}, "Webhook-Id": {id}, "Webhook-Timestamp": {timestamp}}
	if len(c.key) > 0 {
		request.Header.Set("Webhook-Signature", sign(c.key, id, timestamp, body))
	}
	answer, err := c.http.Do(request)
	if err != nil {
		return c.explain(err)
	}
	_, _ = io.CopyN(io.Discard, answer.Body, maxAnswer)
	_ = answer.Body.Close()
	if answer.StatusCode/100 != 2 {
		return fmt.Errorf("the webhook answered %d %s", answer.StatusCode, http.StatusText(answer.StatusCode))
	}
	return nil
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
	return errors.New("the webhook gave no valid HTTP answer")
}

// Close ends the connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }
