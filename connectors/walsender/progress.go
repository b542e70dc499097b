package walsender

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/pgcatalog"
)

// maxUnconfirmed bounds the ends that a stream remembers. Beyond it every other one is forgotten, so a confirmation counts for a little less.
const maxUnconfirmed = 1 << 16

// progress is how far one stream and its subscriber have come. A subscriber may confirm any LSN, but a slot can rest only at the end of a
// transaction, where the rows of its views are known.
type progress struct {
	mu struct {
		sync.Mutex
		// ends are those that were sent and are not confirmed.
		ends            []end
		sent, confirmed log.Position
		// hasChanges says that a transaction was confirmed since the last call of takeConfirmed.
		hasChanges bool
		isCaughtUp bool
		feedback   sql.Feedback
	}
}

// end is a Position up to which the subscriber was sent all transactions.
type end struct {
	at   log.Position
	sent time.Time
	// isCommit is false for a keepalive.
	isCommit bool
}

func newProgress(confirmed log.Position) *progress {
	p := &progress{}
	p.mu.sent, p.mu.confirmed = confirmed, confirmed
	return p
}

// reach is called before the subscriber can learn of an end.
func (p *progress) reach(e end) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.mu.sent.Less(e.at) {
		return
	}
	if len(p.mu.ends) == maxUnconfirmed {
		for i := range maxUnconfirmed / 2 {
			p.mu.ends[i] = p.mu.ends[2*i+1]
		}
		p.mu.ends = p.mu.ends[:maxUnconfirmed/2]
	}
	p.mu.ends, p.mu.sent = append(p.mu.ends, e), e.at
}

func (p *progress) sent() log.Position {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.sent
}

func (p *progress) catchUp() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.isCaughtUp = true
}

// countUpTo returns how many of the ends lie at or before an LSN. The caller holds the mutex.
func (p *progress) countUpTo(l sql.LSN) int {
	n, _ := slices.BinarySearchFunc(p.mu.ends, l.Sequence()+1, func(e end, next uint64) int { return cmp.Compare(e.at.Sequence, next) })
	return n
}

func (p *progress) report(f sql.Feedback) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.feedback = f
	if n := p.countUpTo(f.Flushed); n > 0 {
		p.mu.hasChanges = p.mu.hasChanges || slices.ContainsFunc(p.mu.ends[:n], func(e end) bool { return e.isCommit })
		p.mu.confirmed, p.mu.ends = p.mu.ends[n-1].at, p.mu.ends[n:]
	}
}

// takeConfirmed returns the confirmed Position, and whether it has passed a transaction since the last call.
func (p *progress) takeConfirmed() (_ log.Position, hasChanges bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	hasChanges, p.mu.hasChanges = p.mu.hasChanges, false
	return p.mu.confirmed, hasChanges
}

func (p *progress) describe() (confirmed sql.LSN, _ *pgcatalog.SlotStream) {
	p.mu.Lock()
	defer p.mu.Unlock()
	lag := func(l sql.LSN) time.Duration {
		if n := p.countUpTo(l); n < len(p.mu.ends) {
			return time.Since(p.mu.ends[n].sent)
		}
		return 0
	}
	f := p.mu.feedback
	return sql.LSNOf(p.mu.confirmed), &pgcatalog.SlotStream{Feedback: f, Sent: sql.LSNOf(p.mu.sent), IsCaughtUp: p.mu.isCaughtUp,
		WriteLag: lag(f.Written), FlushLag: lag(f.Flushed), ReplayLag: lag(f.Applied)}
}
