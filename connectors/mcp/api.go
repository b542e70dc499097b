package mcp

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/miracledb/miracledb/connectors/fault"
)

// maxAnswer bounds what a tool reads of an answer of the API: an assistant can use less.
const maxAnswer = 8 << 20

// API answers requests whose URL is a path of the HTTP API, such as /v1/schema.
type API func(*http.Request) (*http.Response, error)

// Local asks a handler of this process.
func Local(h http.Handler) API {
	return func(r *http.Request) (*http.Response, error) {
		a := &answer{header: http.Header{}, status: http.StatusOK}
		r.RequestURI = r.URL.RequestURI()
		h.ServeHTTP(a, r)
		if a.full {
			return nil, errTooLong
		}
		return &http.Response{StatusCode: a.status, Header: a.header, Body: io.NopCloser(&a.body)}, nil
	}
}

// answer keeps what a handler writes, up to maxAnswer.
type answer struct {
	header http.Header
	status int
	body   bytes.Buffer
	full   bool
}

func (a *answer) Header() http.Header    { return a.header }
func (a *answer) WriteHeader(status int) { a.status = status }
func (a *answer) Write(b []byte) (int, error) {
	if a.full = a.full || a.body.Len()+len(b) > maxAnswer; a.full {
		return 0, errTooLong
	}
	return a.body.Write(b)
}

var errTooLong = fmt.Errorf("the response is larger than %d MB: request less", maxAnswer>>20)

// ask sends a request and gives the answer's body if it went well.
func (a API) ask(ctx context.Context, method, path string, body any) ([]byte, error) {
	var in io.Reader = http.NoBody
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		in = bytes.NewReader(b)
	}
	r, err := http.NewRequestWithContext(ctx, method, path, in)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Accept", "application/x-ndjson, application/json")
	resp, err := a(r)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	out, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	switch {
	case err != nil:
		return nil, err
	case len(out) > maxAnswer:
		return nil, errTooLong
	case resp.StatusCode != http.StatusOK:
		return nil, refusal(resp.StatusCode, out)
	}
	return out, nil
}

// refusal is the error of an answer that is none.
func refusal(status int, body []byte) error {
	var problem struct{ Detail, Title string }
	var line queryLine
	switch {
	case json.Unmarshal(body, &line) == nil && line.Error != nil:
		return told(line.Error)
	case json.Unmarshal(body, &problem) == nil && problem.Detail+problem.Title != "":
		return errors.New(cmp.Or(problem.Detail, problem.Title))
	}
	return errors.New(http.StatusText(status))
}

// queryLine is a line of /v1/query's answer.
type queryLine struct {
	Columns *[]column
	Rows    []json.RawMessage
	Stats   *struct {
		Command   string
		Truncated bool
	}
	Notice *fault.QueryNotice
	Error  *fault.Detail
}

type column struct {
	Name string `json:"name"`
	Type string `json:"type"`
}

// told is an error in one text, which is all that an assistant sees of it.
func told(d *fault.Detail) error {
	out := d.Message
	if d.Code != "" {
		out += " (SQLSTATE " + d.Code + ")"
	}
	if d.Position > 0 {
		out += fmt.Sprintf(" at character %d", d.Position)
	}
	for _, more := range []string{d.Detail, d.Hint} {
		if more != "" {
			out += ". " + strings.TrimSuffix(more, ".")
		}
	}
	return errors.New(out)
}

// statement is a request to /v1/query.
type statement struct {
	SQL     string `json:"sql"`
	Params  []any  `json:"params,omitempty"`
	Rows    int    `json:"max_rows,omitempty"`
	Reads   bool   `json:"read_only,omitempty"`
	Trial   bool   `json:"dry_run,omitempty"`
	Unnoted bool   `json:"no_history,omitempty"`
}

// result is what a statement gave: rows as arrays, whose names are said once.
type result struct {
	Command   string            `json:"command,omitempty"`
	Columns   []column          `json:"columns,omitempty"`
	Rows      []json.RawMessage `json:"rows,omitempty"`
	Truncated bool              `json:"truncated,omitempty"`
	DryRun    bool              `json:"dry_run,omitempty"`
	Note      string            `json:"note,omitempty"`
	Notices   []string          `json:"notices,omitempty"`
}

// run runs SQL and gives a result for each statement.
func (a API) run(ctx context.Context, st *statement) ([]result, error) {
	body, err := a.ask(ctx, http.MethodPost, "/v1/query", st)
	if err != nil {
		return nil, err
	}
	var all []result
	lines := bufio.NewScanner(bytes.NewReader(body))
	lines.Buffer(nil, maxAnswer)
	for lines.Scan() {
		var l queryLine
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			return nil, fmt.Errorf("reading the answer: %w", err)
		}
		if l.Error != nil {
			return nil, told(l.Error)
		}
		if l.Columns != nil {
			all = append(all, result{Columns: *l.Columns})
		}
		if len(all) == 0 {
			continue // a notice before the first result
		}
		last := &all[len(all)-1]
		last.Rows = append(last.Rows, l.Rows...)
		if n := l.Notice; n != nil {
			last.Notices = append(last.Notices, n.Severity+": "+told(&fault.Detail{Message: n.Message, Detail: n.Detail, Hint: n.Hint}).Error())
		}
		if l.Stats != nil {
			last.Command, last.Truncated = l.Stats.Command, l.Stats.Truncated
			if last.Truncated && strings.HasPrefix(last.Command, "SELECT") { // its count is that of the rows read so far
				last.Command = "SELECT"
			}
		}
	}
	return all, lines.Err()
}
