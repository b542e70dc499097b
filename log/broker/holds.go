package broker

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// A hold is a pin that keeps the appends after a backup from being removed, so that the next backup into the same repository leaves no gap. A
// repository that nobody uses must not fill the disk, so enforceHoldLimits releases holds that exceed an age or a size. In a cluster, the
// leader writes each change of a hold to the journal (holdChanged), so that all members have the same holds.

const (
	defaultHoldLimit = 8 * 24 * time.Hour
	// holdShare limits the space that the log keeps for a backup. The backup's pin is released when the data that it keeps exceeds 1/holdShare of
	// the volume, or the volume's free space.
	holdShare = 4
)

var _ log.Holder = (*Broker)(nil)

// Release implements log.Holder. It durably stops keeping appends for the next backup into a repository.
func (b *Broker) Release(ctx context.Context, repo string) error {
	if _, held := b.pins.all()[log.HoldPrefix+repo]; !held {
		return errs.New(errs.NotFound, "the log holds nothing for %s", repo).WithHint("`miracledb backup holds` lists the repositories.")
	}
	if b.member != nil {
		return b.member.changeHold(ctx, holdChanged{holder: log.HoldPrefix + repo, released: true})
	}
	b.pins.remove(log.HoldPrefix + repo)
	return b.Checkpoint(ctx)
}

// Holds implements log.Holder. It lists the backup repositories for which the log keeps appends, sorted by name.
func (b *Broker) Holds() (holds []log.Hold) {
	pins := b.pins.all()
	for _, holder := range slices.Sorted(maps.Keys(pins)) {
		repo, ok := strings.CutPrefix(holder, log.HoldPrefix)
		if !ok {
			continue
		}
		h := log.Hold{Repo: repo, After: pins[holder], Bytes: b.heldBytes(pin{holder, pins[holder]})}
		// Since is the commit time of the first append after the pin. It stays zero if there is no such append, or its time is unknown.
		h.Since, _ = b.TimeOf(log.Position{Sequence: h.After.Sequence + 1})
		holds = append(holds, h)
	}
	return holds
}

// heldBytes is the size of the expired segments and dropped topics that a pin keeps from being removed.
func (b *Broker) heldBytes(p pin) (n int64) {
	for _, u := range b.usage(func(log.TopicID) (pin, uint64) { return p, p.sequence() }) {
		n += u.Held
	}
	return n
}

// enforceHoldLimits releases the pins of backups (holds) that are too old, or that keep too much of the disk.
func (b *Broker) enforceHoldLimits() {
	for _, h := range b.Holds() {
		_, total, free := b.Volume()
		isTooOld := !h.Since.IsZero() && b.opts.Clock.Now().Sub(h.Since) > b.opts.HoldLimit
		isTooLarge := total > 0 && h.Bytes > min(total/holdShare, free)
		if isTooOld || isTooLarge {
			b.pins.remove(log.HoldPrefix + h.Repo)
			b.requestCheckpoint()
			if b.opts.Released != nil {
				b.opts.Released(h)
			}
		}
	}
}

// holdChanged is the event that sets or releases a backup's pin on every cluster member, so that the next backup leaves no gap on whichever member
// it runs. Pins are kept outside the type state, so the method apply does nothing, and pins.applyHoldEvent applies the event.
type holdChanged struct {
	holder   string
	at       log.Position
	released bool
}

func (holdChanged) apply(*state)    {}
func (holdChanged) kind() eventKind { return eventHold }

func (h holdChanged) encode(e *encoder) {
	e.string(h.holder)
	e.position(h.at)
	if h.released {
		e.uint(1)
	} else {
		e.uint(0)
	}
}

// applyHoldEvent applies a durable event if it sets or releases the pin of a backup.
func (p *pins) applyHoldEvent(ev event) {
	switch h, ok := ev.(holdChanged); {
	case ok && h.released:
		p.remove(h.holder)
	case ok:
		p.set(h.holder, h.at)
	}
}

const (
	holdMethod = "log.hold"
	// holdTimeout is how long a cluster member waits for a leader to record the change of a backup's pin.
	holdTimeout = 15 * time.Second
)

// changeHold asks the leader to write the change of a backup's pin to the journal, and returns once this member has applied that change.
func (m *member) changeHold(ctx context.Context, h holdChanged) error {
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	request := encodeEvents([]event{h})
	for {
		role, changed := m.role()
		// The error stays ErrNotLeader while no leader is known. After any error, the loop retries until the timeout.
		var err error = log.ErrNotLeader
		if role.Leads {
			_, err = m.orderHold(ctx, request)
		} else if role.Leader.ID != 0 {
			_, err = m.broker.opts.Cluster.Peers.Call(ctx, role.Leader.Addresses.Cluster, holdMethod, request)
		}
		if err == nil {
			// Confirm waits until this member has applied everything that the cluster has committed, which now includes the change.
			return m.node.Confirm(ctx)
		}
		select {
		case <-changed:
		case <-time.After(diskFullRetryInterval):
		case <-ctx.Done():
			return errs.New(errs.Unavailable, "the cluster did not record the hold %q: %w", h.holder, err)
		}
	}
}

// orderHold runs on the leader. It decodes a holdChanged event, and returns once that is durable.
func (m *member) orderHold(ctx context.Context, request []byte) ([]byte, error) {
	if len(request) == 0 {
		return nil, errBody
	}
	ev, _, err := decodeEvent(request)
	if _, ok := ev.(holdChanged); err != nil || !ok {
		return nil, errBody
	}
	leader := m.broker.leaderHandle()
	if leader == nil {
		return nil, log.ErrNotLeader
	}
	return nil, leader.commitEvents(ctx, func(*state) ([]event, error) { return []event{ev}, nil })
}
