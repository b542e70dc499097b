package publish

import (
	"bytes"
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// replayBytes is about how much of the dead letters one append takes.
const replayBytes = 1 << 20

// SettleDeadLetters handles the waiting dead letters of a webhook, which are the records that it has failed to deliver. If replay is set, it
// appends them to the webhook's topic again. Otherwise it only marks them as settled. It returns their number.
func (p *Publisher) SettleDeadLetters(ctx context.Context, pub *catalog.Publication, replay bool) (n int64, err error) {
	if pub.Endpoint == "" {
		return 0, errs.SQL(codes.ObjectNotInPrerequisiteState, "publication %q has no webhook", pub.Name)
	}
	term, err := p.leading()
	if err != nil {
		return 0, err
	}
	if !replay {
		if err := p.acceptLostQueue(ctx, term, pub); err != nil {
			return 0, err
		}
	}
	queue, err := p.o.findDestination(pub, pub.Option("topic"))
	if err != nil {
		return 0, err
	}
	dead, err := findTopic(p.o.Log, pub.Option("dead_letter_topic"))
	if err != nil {
		return 0, err
	}
	p.hooks.Lock()
	defer p.hooks.Unlock()
	if err := p.ledger.load(ctx); err != nil {
		return 0, err
	}
	at, out := p.ledger.get(pub.ID), newOutput()
	if at.DeadTopic != dead.ID.String() {
		at.DeadTopic, at.DeadOffset = dead.ID.String(), 0
	}
	commit := func() error {
		err := p.ledger.commit(ctx, term.Log, out, map[delta.RelationID]*progress{pub.ID: &at})
		out = newOutput()
		return err
	}
	headers := recordHeaders(pub)
	headers[0].Value = []byte(p.o.Log.End().String())
	others := func(h record.Header) bool {
		return string(h.Key) == webhookHeader && !bytes.Equal(h.Value, webhookID(pub))
	}
	reason := func(h record.Header) bool { return string(h.Key) == errorHeader }
	end, err := readRecords(ctx, p.o.Log, dead.ID, at.DeadOffset, func(r record.Record) error {
		if slices.ContainsFunc(r.Headers, others) || !slices.ContainsFunc(r.Headers, reason) {
			return nil
		}
		n, at.Settled, at.DeadOffset = n+1, min(at.Settled+1, at.Dead), r.Offset+1
		if replay {
			out.add(log.Partition{Topic: queue.ID}, r.Key, r.Value, slices.Concat(headers, requestHeaders(r))...)
		}
		if out.size < replayBytes {
			return nil
		}
		return commit()
	})
	if err != nil {
		return 0, err
	}
	at.Settled, at.DeadOffset = at.Dead, end
	return n, commit()
}
