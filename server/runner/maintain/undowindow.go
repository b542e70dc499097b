package maintain

import (
	"sync"
	"time"

	"github.com/miracledb/miracledb/log"
)

// past remembers which Position was current when, to keep undo records for a window of time.
type past struct {
	mu struct {
		sync.Mutex
		marks []mark
	}
}

type mark struct {
	at  time.Time
	pos log.Position
}

func (p *past) note(now time.Time, pos log.Position, window time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.marks = append(p.mu.marks, mark{now, pos})
	for len(p.mu.marks) > 1 && now.Sub(p.mu.marks[1].at) >= window {
		p.mu.marks = p.mu.marks[1:]
	}
}

// floor returns the Position down to which undo records are kept. It is never after the checkpoint.
func (p *past) floor(checkpoint log.Position) log.Position {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.mu.marks) > 0 && p.mu.marks[0].pos.Less(checkpoint) {
		return p.mu.marks[0].pos
	}
	if len(p.mu.marks) == 0 {
		return log.Position{}
	}
	return checkpoint
}
