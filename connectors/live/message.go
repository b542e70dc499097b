package live

import (
	"cmp"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

var errCut = errs.New(errs.Unavailable, "a subscription has ended inside a message that the client was slow to read")

// write adds to a batch the next frames of the message that brings the subscriber to a Position, and reports whether the message is
// complete. If idle is set, it reports the Position even if no row has changed. Each call looks the change up again, so that a connection
// which waits for its client keeps no more than its batch once the subscription has ended. write then fails with errCut.
func (s *Subscription) write(batch *feed.Batch, at log.Position, idle bool) (isComplete bool, err error) {
	unsent, err := s.findUnsent()
	if err != nil || unsent == nil && s.begun && !idle {
		return true, err
	}
	if !s.begun && s.written == 0 {
		batch.Add(&feed.Frame{Type: "progress", ID: s.id, Columns: s.group.renderer.Columns})
	}
	last := feed.Frame{Type: "progress", ID: s.id}
	if unsent != nil {
		s.digest = unsent.digest
		for rows := unsent.length(); s.written < rows; {
			last = s.rowFrame(unsent.pair(s.written), at)
			s.written++
			if s.written == rows {
				break
			}
			batch.Add(&last)
			if batch.Size() >= batchBytes {
				return false, nil
			}
		}
	}
	last.Token = s.signer.Sign(s.token(at, s.digest) + s.timeline)
	if s.sendsSnapshot() {
		last.End = "snapshot"
	} else if !s.begun || s.written > 0 {
		last.End = "transaction"
	}
	batch.Add(&last)
	if !s.begun && s.resumes {
		batch.Add(&feed.Frame{Type: "progress", ID: s.id, Token: last.Token, CaughtUp: true})
	}
	s.begun, s.written = true, 0
	return true, nil
}

// findUnsent returns the change of the present message, or nil if no row has changed.
func (s *Subscription) findUnsent() (*change, error) {
	s.group.hub.mu.Lock()
	defer s.group.hub.mu.Unlock()
	switch {
	case s.shared.isCut:
		return nil, errCut
	case len(s.shared.unsent) == 0:
		return nil, nil
	}
	return s.shared.unsent[0], nil // dequeue has merged them
}

func (s *Subscription) sendsSnapshot() bool { return !s.begun && s.wantsSnapshot }

func (s *Subscription) rowFrame(p pair, at log.Position) feed.Frame {
	f := feed.Frame{Type: "change", ID: s.id, Op: "update", Key: feed.View(cmp.Or(p.after.key, p.before.key)), Sort: p.after.sort,
		Before: feed.View(p.before.value), After: feed.View(p.after.value)}
	if p.before.key == "" {
		f.Op, f.Before = "insert", nil
	} else if p.after.key == "" {
		f.Op, f.After = "delete", nil
	}
	if s.sendsSnapshot() {
		f.Type, f.Op = "snapshot", ""
	}
	if s.group.plan.ByArrival { // the subscriber may not be allowed to read the revisions
		f.Sort = ""
	}
	if s.id == "" { // a client that applies each frame at once must not resume from the token before
		f.Token = feed.PartialToken(at)
	} else if f.Key[0] == '{' { // a client's JSON parser may round the numbers of two keys to one
		f.Key = row.AppendJSONString(nil, string(f.Key))
	}
	return f
}
