package peerset

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/sql/admin"
)

const (
	// purgesMethod answers with a member's progress, within purgesPatience.
	purgesMethod   = "node.Purges"
	purgesPatience = 3 * time.Second
)

// servePurges lets the members of a cluster ask each other for their progress.
func (p *Set) servePurges() {
	p.Peers.Handle(purgesMethod, func(context.Context, []byte) ([]byte, error) { return AnswerOf(p.o.Purges(), nil) })
}

// AskPurges asks all members how far they have purged the bytes of erased keys from their files.
func (p *Set) AskPurges(ctx context.Context) (all []admin.PurgeProgress) {
	role, _ := p.role()
	for _, m := range p.replica.Log.Members() {
		var parts []admin.PurgeProgress
		asking, cancel := context.WithTimeout(ctx, purgesPatience)
		if m.ID == role.Self {
			parts = p.o.Purges()
		} else if p.Call(asking, m, purgesMethod, nil, &parts) != nil {
			parts = []admin.PurgeProgress{{Part: "replica", Reason: "the member does not answer"}}
		}
		cancel()
		for _, part := range parts {
			part.Member = m.ID
			all = append(all, part)
		}
	}
	return all
}
