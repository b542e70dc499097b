package http

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/record"
)

const (
	// HistoryTopic holds the queries that came by POST /v1/query, each under its role's access.Role.StorageKey; a tombstone hides those before it.
	HistoryTopic = "__query_history"
	// HistoryKept is how long they are kept: retention.ms of the topic.
	HistoryKept = 30 * 24 * time.Hour
	// historyText bounds the text of a query in the history.
	historyText = 64 << 10
	// historyPending bounds the entries that wait for the disk; more are not noted.
	historyPending = 10_000
)

type historyEntry struct {
	ID    int64     `json:"id" doc:"pass it as before= for the next page"`
	SQL   string    `json:"sql"`
	At    time.Time `json:"at" doc:"when the query began"`
	Ms    float64   `json:"ms"`
	Rows  int       `json:"rows" doc:"rows sent"`
	Error string    `json:"error,omitempty"`
}

// historian writes the history, beside the answers: what waits is written together, and a fault loses entries, no answer.
type historian struct {
	log    log.Log
	commit func(ctx context.Context, batch []byte) error
	mu     struct {
		sync.Mutex
		pending []noted
		idle    chan struct{} // closed when nothing is being written; nil: nothing is
	}
}

type noted struct {
	user  string
	entry *historyEntry // nil: the user's history is cleared
}

// note keeps a query for its user. The text of an erasure is not kept, because it has the erased key.
func (h *historian) note(user string, e *historyEntry) {
	if strings.Contains(strings.ToLower(e.SQL), "erase_key") {
		return
	}
	if redacted := access.Redact(e.SQL); redacted != e.SQL {
		e.SQL = redacted
		e.Error, _, _ = strings.Cut(e.Error, " at or near ") // a syntax error quotes the statement
	}
	if len(e.SQL) > historyText {
		e.SQL = strings.ToValidUTF8(e.SQL[:historyText], "") + "…"
	}
	h.add(noted{user, e})
}

func (h *historian) add(n noted) (written <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.mu.pending) < historyPending {
		h.mu.pending = append(h.mu.pending, n)
	}
	if h.mu.idle == nil {
		h.mu.idle = make(chan struct{})
		go h.write()
	}
	return h.mu.idle
}

// settled waits until what was noted before is durable.
func (h *historian) settled(ctx context.Context) error {
	h.mu.Lock()
	idle := h.mu.idle
	h.mu.Unlock()
	if idle == nil {
		return nil
	}
	select {
	case <-idle:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// write writes until nothing is pending.
func (h *historian) write() {
	for {
		h.mu.Lock()
		list := h.mu.pending
		h.mu.pending = nil
		if len(list) == 0 {
			close(h.mu.idle)
			h.mu.idle = nil
			h.mu.Unlock()
			return
		}
		h.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		_ = h.append(ctx, list)
		cancel()
	}
}

func (h *historian) append(ctx context.Context, list []noted) error {
	var b record.Builder
	for _, n := range list {
		var value []byte
		if n.entry != nil {
			var err error
			if value, err = json.Marshal(n.entry); err != nil {
				return err
			}
		}
		b.Add(time.Now().UnixMilli(), []byte(n.user), value)
	}
	batch, err := b.Build()
	if err != nil {
		return err
	}
	return h.commit(ctx, batch)
}

type queriesInput struct {
	Limit  int   `query:"limit" minimum:"1" maximum:"1000" default:"100"`
	Before int64 `query:"before" default:"-1" minimum:"-1" doc:"only entries older than this id, for paging"`
}

type queriesOutput struct {
	Body struct {
		Entries []historyEntry `json:"entries" doc:"the newest first"`
	}
}

func registerHistory(api huma.API, h *historian) {
	huma.Register(api, huma.Operation{OperationID: "history", Method: http.MethodGet, Path: "/v1/history",
		Summary: "The user's queries of the last 30 days", Description: "Lists queries sent to POST /v1/query, without passwords."},
		func(ctx context.Context, in *queriesInput) (*queriesOutput, error) {
			out := &queriesOutput{}
			out.Body.Entries = []historyEntry{}
			err := h.settled(ctx)
			if t, ok := h.log.Topic(HistoryTopic); ok && err == nil {
				out.Body.Entries, err = h.read(ctx, &t, ownerKey(ctx), in)
			}
			if err != nil {
				return nil, failure(err)
			}
			return out, nil
		})
	huma.Register(api, huma.Operation{OperationID: "clear-history", Method: http.MethodDelete, Path: "/v1/history",
		Summary: "Clear the user's history", Description: "Its records leave the log when they are 30 days old.", DefaultStatus: http.StatusNoContent},
		func(ctx context.Context, _ *struct{}) (*struct{}, error) {
			select {
			case <-h.add(noted{user: ownerKey(ctx)}):
				return nil, nil
			case <-ctx.Done():
				return nil, failure(errs.New(errs.Canceled, "clearing the history: %w", ctx.Err()))
			}
		})
}

func (h *historian) read(ctx context.Context, t *log.Topic, user string, in *queriesInput) ([]historyEntry, error) {
	r := partitionRecords{log: h.log, topic: t, partition: log.Partition{Topic: t.ID}, limit: in.Limit, bytes: answerBytes, key: []byte(user), before: in.Before}
	if err := r.last(ctx); err != nil {
		return nil, err
	}
	entries := make([]historyEntry, 0, len(r.found))
	for i := len(r.found) - 1; i >= 0; i-- {
		e := historyEntry{}
		if err := json.Unmarshal(r.found[i].Value, &e); err != nil || !utf8.ValidString(e.SQL) {
			continue
		}
		e.ID = r.found[i].Offset
		entries = append(entries, e)
	}
	return entries, nil
}
