package websocket_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coder/websocket"
)

// message is a frame with its rows as they were sent.
type message struct {
	Type, Op, End, Token string
	Key, Before, After   json.RawMessage
}

// client does what docs/reference/http.md says, and drops its connection at random messages.
type client struct {
	subject string // a URL query
	socket  bool
	random  *rand.Rand
	address func() string

	rows  map[string]string
	token string

	mu struct {
		sync.Mutex
		seen        []sighting
		faults      []string
		resumes     int // inside a snapshot or a transaction
		resnapshots int
	}
}

// sighting is the rows that a client had at the end of a snapshot or a transaction.
type sighting struct{ token, rows string }

func sortedRows(rows []string) string { return strings.Join(slices.Sorted(slices.Values(rows)), "\n") }

func (c *client) run(ctx context.Context) {
	for ctx.Err() == nil {
		if c.token == "" {
			c.rows = map[string]string{}
		}
		if err := c.connect(ctx); err != nil {
			time.Sleep(20 * time.Millisecond)
		}
	}
}

func (c *client) connect(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	open := c.events
	if c.socket {
		open = c.frames
	}
	next, err := open(ctx, "http://"+c.address()+"/v1/subscribe?"+c.subject)
	for left := 1 + c.random.IntN(1+c.random.IntN(30)); err == nil && left > 0; {
		var m message
		if m, err = next(); err == nil {
			if c.take(m); m.Type != "progress" {
				left--
			}
		}
	}
	if strings.Contains(c.token, ".") {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.resumes++
	}
	return err
}

func (c *client) frames(ctx context.Context, address string) (func() (message, error), error) {
	if c.token == "" {
		address += "&snapshot=true"
	} else {
		address += "&from=" + url.QueryEscape(c.token)
	}
	conn, _, err := websocket.Dial(ctx, address, nil)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.CloseNow() })
	return func() (m message, err error) {
		_, b, err := conn.Read(ctx)
		if err != nil {
			return m, err
		}
		return m, json.Unmarshal(b, &m)
	}, nil
}

// events connects as an EventSource does: always to the same URL, with the last id.
func (c *client) events(ctx context.Context, address string) (func() (message, error), error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address+"&snapshot=true", nil)
	if err != nil {
		return nil, err
	}
	if c.token != "" {
		r.Header.Set("Last-Event-ID", c.token)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = resp.Body.Close() })
	lines := bufio.NewReader(resp.Body)
	return func() (m message, err error) {
		for id := ""; ; {
			line, err := lines.ReadString('\n')
			if err != nil {
				return m, io.EOF
			}
			if text, ok := strings.CutPrefix(line, "id: "); ok {
				id = strings.TrimSpace(text)
			} else if text, ok := strings.CutPrefix(line, "data: "); ok {
				if err := json.Unmarshal([]byte(text), &m); err != nil {
					return m, err
				}
			} else if line == "\n" && m.Type != "" {
				m.Token = id
				return m, nil
			}
		}
	}, nil
}

func (c *client) take(m message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.Key != nil && c.rows[string(m.Key)] != string(m.Before) {
		c.mu.faults = append(c.mu.faults, fmt.Sprintf("at %s: %s %s of key %s has before %s, the client has %q", m.Token, m.Type, m.Op, m.Key, m.Before, c.rows[string(m.Key)]))
	}
	switch {
	case m.Type == "must_resnapshot":
		c.token, c.rows = "", map[string]string{}
		c.mu.resnapshots++
	case m.After != nil:
		c.rows[string(m.Key)] = string(m.After)
	case m.Before != nil:
		delete(c.rows, string(m.Key))
	}
	if m.Token != "" {
		c.token = m.Token
	}
	if m.End != "" || m.Token != "" && !strings.Contains(m.Token, ".") {
		c.mu.seen = append(c.mu.seen, sighting{m.Token, sortedRows(slices.Collect(maps.Values(c.rows)))})
	}
}

// has reports whether the client's last sighting is of some rows.
func (c *client) has(rows string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.seen) > 0 && c.mu.seen[len(c.mu.seen)-1].rows == rows
}
