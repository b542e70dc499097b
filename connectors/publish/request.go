package publish

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/webhook"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/record"
)

// A record in a webhook's queue, and its dead letter, has all that its request takes from the row: the value is the body, and the headers
// that do not begin with serverPrefix are the request's. The options may therefore change while the record waits.

const (
	serverPrefix = "miracledb."
	// bodyHeader has the media type of a value that is not JSON. Such a value is never part of an array.
	bodyHeader = serverPrefix + "body"
)

// completeRequest returns the headers of a change's record in a webhook's queue. It fails if HTTP cannot carry the row.
func (t *target) completeRequest(c *feed.Change, headers []record.Header) ([]record.Header, error) {
	if c.After == nil && t.records.Bare >= 0 {
		return t.ownHeaders(c.Position), nil // A delete has no body, and so no request.
	}
	for _, h := range headers[len(t.own):] {
		if err := webhook.CheckHeader(string(h.Key), string(h.Value)); err != nil {
			return nil, fmt.Errorf("column %q: %w", t.records.Relation.Columns[t.records.Headers].Name, err)
		}
	}
	if t.records.Bare < 0 {
		return headers, nil
	}
	mediaType := "text/plain; charset=utf-8"
	switch v, column := t.valueOf(c.After, t.records.Bare); {
	case v.IsNull():
		return nil, faultf(codes.NullValueNotAllowed, "column %q has the body of the request, and is NULL", column.Name)
	case column.Type.OID == row.JSON || column.Type.OID == row.JSONB:
		return headers, nil
	case column.Type.OID == row.Bytea:
		mediaType = "application/octet-stream"
	}
	t.headers = append(append(t.headers[:0], headers...), record.Header{Key: []byte(bodyHeader), Value: []byte(mediaType)})
	return t.headers, nil
}

func isBodyHeader(h record.Header) bool { return string(h.Key) == bodyHeader }

// requestHeaders returns a copy of those headers of a queued record or a dead letter that shape its request. A null stands for no header.
func requestHeaders(r record.Record) (headers []record.Header) {
	for _, h := range r.Headers {
		if h.Value != nil && (isBodyHeader(h) || !strings.HasPrefix(string(h.Key), serverPrefix)) {
			headers = append(headers, record.Header{Key: bytes.Clone(h.Key), Value: bytes.Clone(h.Value)})
		}
	}
	return headers
}

// httpHeader converts requestHeaders. A Content-Type of the row overrides that of the body's column.
func httpHeader(headers []record.Header) http.Header {
	out, mediaType := http.Header{}, "application/json"
	for _, h := range headers {
		if isBodyHeader(h) {
			mediaType = string(h.Value)
		} else {
			out.Add(string(h.Key), string(h.Value))
		}
	}
	if out.Get("Content-Type") == "" {
		out.Set("Content-Type", mediaType)
	}
	return out
}
