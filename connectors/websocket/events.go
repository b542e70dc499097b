package websocket

import (
	"net/http"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/log/access"
)

// eventFormat makes server-sent events.
var eventFormat = &feed.Format{Append: func(dst, text []byte, id string, again bool) []byte {
	field := func(name string, value []byte) { dst = append(append(append(dst, name...), value...), '\n') }
	if feed.InSnapshot(id) { // scripts take the first line of a stream for its first row
		field("data: ", text)
		field("id: ", []byte(id))
		return append(dst, '\n')
	}
	if id != "" || again { // an empty id takes back the one before
		field("id: ", []byte(id))
	}
	field("data: ", text)
	return append(dst, '\n')
}}

func setEventHeaders(h http.Header) {
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no")
}

func serveEvents(w http.ResponseWriter, r *http.Request, relation string, run runner) {
	setEventHeaders(w.Header())
	c := http.NewResponseController(w)
	write := func(batches ...*feed.Batch) error {
		_ = c.SetWriteDeadline(time.Now().Add(writeTimeout))
		if len(batches) == 0 {
			if _, err := w.Write([]byte(": still here\n\n")); err != nil {
				return err
			}
		}
		for _, b := range batches {
			if _, err := w.Write(b.Encoded(eventFormat)); err != nil {
				return err
			}
		}
		return c.Flush()
	}
	if err := run(r.Context(), write); revoked(r) {
		_ = write(failure(relation, access.ErrRevoked))
	} else if r.Context().Err() == nil && err != nil {
		_ = write(failure(relation, err))
	}
}
