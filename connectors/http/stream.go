package http

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
)

// queryLine is one line of a streaming answer: one of its fields is there.
type queryLine struct {
	Columns *[]column          `json:"columns,omitempty" doc:"a statement's result begins"`
	Rows    [][]any            `json:"rows,omitempty" doc:"some of its rows, values in the columns' order; int8 and numeric are strings"`
	Notice  *fault.QueryNotice `json:"notice,omitempty"`
	Stats   *queryStats        `json:"stats,omitempty" doc:"the statement has ended"`
	Error   *fault.Detail      `json:"error,omitempty" doc:"the request has failed: nothing follows, and what its statements wrote is undone"`
}

type queryStats struct {
	Command   string     `json:"command" doc:"the command tag" example:"SELECT 1"`
	Rows      int        `json:"rows" doc:"rows sent"`
	Ms        float64    `json:"ms" doc:"milliseconds since the statement began"`
	Engine    string     `json:"engine,omitempty" doc:"the executor, as EXPLAIN names it: row executor or analytical engine"`
	FreshAt   *time.Time `json:"fresh_as_of,omitempty" doc:"all appends up to this time are visible"`
	Truncated bool       `json:"truncated" doc:"there are more rows than max_rows"`
}

const (
	// lineBytes is about how long a line of rows gets.
	lineBytes = 64 << 10
	// flushEvery is how long rows may wait for others before they are sent.
	flushEvery = 50 * time.Millisecond
)

// lines writes a query's events to a client. What it holds does not grow with the result; a client that reads slowly slows the query down.
type lines struct {
	h       huma.Context
	w       *bufio.Writer
	most    int // rows of a statement; 0: all
	began   time.Time
	flushed time.Time
	buf     []byte
	rows    int
	log     log.Log
	sent    bool // the status has gone, or may have
}

func streamQuery(h huma.Context, q *queries, in *queryBody) {
	h.SetHeader("Content-Type", ndjson)
	h.SetHeader("Cache-Control", "no-store")
	h.SetHeader("X-Accel-Buffering", "no")
	l := &lines{h: h, w: bufio.NewWriterSize(h.BodyWriter(), lineBytes), most: in.Rows, began: time.Now(), log: q.history.log}
	err := q.run(h.Context(), in, l)
	if err != nil {
		if !l.sent {
			h.SetStatus(fault.Status(err))
		}
		d := fault.Of(err)
		l.line(queryLine{Error: &d})
	}
	_ = l.flush()
}

func (l *lines) line(v queryLine) {
	b, err := json.Marshal(v)
	if err == nil {
		_, _ = l.w.Write(append(b, '\n'))
	}
}

func (l *lines) flush() error {
	l.flushed, l.sent = time.Now(), true
	if err := l.w.Flush(); err != nil {
		return err
	}
	if f, ok := l.h.BodyWriter().(http.Flusher); ok {
		f.Flush()
	}
	return nil
}

func (l *lines) count() int { return l.rows }

func (l *lines) notices(list []sql.Notice) {
	for _, n := range fault.Notices(list) {
		l.line(queryLine{Notice: &n})
	}
}

func (l *lines) take(ctx context.Context, r sql.Result) error {
	columns, schema := columnsOf(r)
	enc := jsonrow.NewEncoder(schema)
	stats := queryStats{}
	for began := false; ; began = true {
		batch, err := r.Next(ctx)
		if err != nil && err != io.EOF {
			return err
		}
		if !began { // an error before the first row has a status of its own
			l.sent = true
			l.line(queryLine{Columns: &columns})
		}
		if err == io.EOF {
			break
		}
		if l.most > 0 && stats.Rows+len(batch) > l.most {
			batch, stats.Truncated = batch[:l.most-stats.Rows], true
		}
		stats.Rows += len(batch)
		for len(batch) > 0 {
			l.buf = append(l.buf[:0], `{"rows":[`...)
			n := 0
			for ; n < len(batch) && len(l.buf) < lineBytes; n++ {
				if n > 0 {
					l.buf = append(l.buf, ',')
				}
				l.buf = enc.AppendArray(l.buf, batch[n])
			}
			batch = batch[n:]
			l.buf = append(l.buf, "]}\n"...)
			if _, err := l.w.Write(l.buf); err != nil {
				return err
			}
		}
		if stats.Truncated {
			break
		}
		if time.Since(l.flushed) > flushEvery {
			if err := l.flush(); err != nil {
				return err
			}
		}
	}
	l.rows += stats.Rows
	stats.Command, stats.Ms = r.Tag(), float64(time.Since(l.began).Microseconds())/1000
	engine, at := r.Answered()
	stats.Engine = engine
	if engine != "" {
		fresh := notAfterCurrent(ctx, l.began)
		if !at.IsZero() {
			fresh = FreshnessOf(ctx, l.log, at).FreshAt
		}
		stats.FreshAt = &fresh
	}
	l.began = time.Now()
	l.line(queryLine{Stats: &stats})
	return nil
}
