package websocket

import (
	"net/http"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/log/access"
)

// eventFormat makes server-sent events. In a snapshot the id comes last, because scripts take the first line of a stream for its first row.
var eventFormat = &feed.Format{
	Begin: func(dst []byte, _ int, id string, again bool) []byte {
		if (id != "" || again) && !feed.InSnapshot(id) { // An empty id resets the client's Last-Event-ID.
			dst = appendID(dst, id)
		}
		return append(dst, "data: "...)
	},
	End: func(dst []byte, id string) []byte {
		dst = append(dst, '\n')
		if feed.InSnapshot(id) {
			dst = appendID(dst, id)
		}
		return append(dst, '\n')
	},
}

func appendID(dst []byte, id string) []byte {
	return append(append(append(dst, "id: "...), id...), '\n')
}

func setEventHeaders(h http.Header) {
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no")
}

func serveEvents(w http.ResponseWriter, r *http.Request, q feed.Request, run runner) {
	setEventHeaders(w.Header())
	c := http.NewResponseController(w)
	isBroken := false // A batch has failed, possibly inside a frame.
	write := func(batches ...*feed.Batch) error {
		_ = c.SetWriteDeadline(time.Now().Add(writeTimeout))
		if len(batches) == 0 {
			if _, err := w.Write([]byte(": still here\n\n")); err != nil {
				return err
			}
		}
		for _, b := range batches {
			if err := b.Write(w, eventFormat); err != nil {
				isBroken = true
				return err
			}
		}
		return c.Flush()
	}
	err := run(r.Context(), write)
	if isBroken {
		return
	}
	if revoked(r) {
		_ = write(failure(q.Relation, access.ErrRevoked))
	} else if r.Context().Err() == nil && err != nil {
		_ = write(failure(q.Relation, err))
	}
}
