package walsender

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// round sends the changes between a stream's Position and a version.
type round struct {
	*stream
	v held
	// earlier are the outputs of the previous version.
	earlier []*output
	// followed are the inputs whose history is sent. compared and reloaded are the outputs that are sent again instead: see resend.go.
	followed []followed
	compared []comparison
	reloaded []*output
}

type followed struct {
	input
	out   *output
	after log.Position
}

func (r *round) send(ctx context.Context) error {
	defer r.closeComparisons()
	for _, out := range r.outputs {
		if err := r.choose(ctx, out); err != nil {
			return err
		}
	}
	if err := r.sendHistory(ctx); err != nil {
		return err
	}
	if err := r.resend(ctx); err != nil {
		return err
	}
	return r.commit()
}

// choose decides whether an output's history is sent, or the relation again.
func (r *round) choose(ctx context.Context, out *output) error {
	if slices.Contains(r.reloaded, out) {
		return nil
	}
	after := r.from
	if !r.isContinuous {
		readsSince, err := r.by.MayFollow(out.rel)
		if err != nil {
			return err
		}
		if after, err = r.findBeginning(out); err != nil {
			return err
		}
		isRevalued := r.isRevalued(out) && !r.from.Less(out.since) && (out.mayTruncate() || r.findOldRows(out) != nil)
		if after.IsZero() || after.Less(readsSince) || isRevalued || after == r.from && r.isUnknown(out) {
			return r.chooseResend(ctx, out)
		}
	}
	for _, in := range out.inputs {
		r.followed = append(r.followed, followed{in, out, after})
	}
	return nil
}

// findBeginning returns the Position after which the subscriber needs an output's changes, or zero if it needs the relation again.
func (r *round) findBeginning(out *output) (log.Position, error) {
	had, isKnown := r.slot.stored.Presences[out.name()]
	switch {
	case r.from.Less(r.o.Catalog.Vacated(out.rel)):
		return log.Position{}, nil
	case !r.from.Less(out.since):
		return r.from, nil
	case out.copies && out.mayTruncate():
		return log.Position{}, nil
	case !out.copies || !isKnown: // As in PostgreSQL, the subscriber copies the rows that the relation had when it joined.
		return out.since, nil
	case had.Relation != out.rel.ID || !had.Until.IsZero() && r.isCopying():
		return log.Position{}, r.cannotResend(out)
	case !had.Until.IsZero() && had.Until.Less(r.from):
		return had.Until, nil
	}
	return r.from, nil
}

// isUnknown reports whether this node does not know the rows that a view of an output had at the stream's Position.
func (r *round) isUnknown(out *output) bool {
	return slices.ContainsFunc(out.inputs, func(in input) bool {
		return in.rel.Kind == catalog.MaterializedView && !in.rel.AppendOnly && r.o.Bus.Feed.KnowsAt(in.rel, r.from) != nil
	})
}

// isRevalued reports whether rows that the subscriber has have got other values without a change.
func (r *round) isRevalued(out *output) bool {
	at := later(out.reselected, r.o.Catalog.Revalued(out.rel))
	for _, in := range out.inputs {
		at = later(at, r.o.Catalog.Revalued(in.rel))
	}
	return r.from.Less(at)
}

// subscribe opens the history of the followed inputs, and returns its first events. An output whose history is gone is sent again.
func (r *round) subscribe(ctx context.Context) (*bus.Subscription, []followed, []bus.Event, error) {
	for {
		var sources []bus.Source
		var read []followed
		for _, f := range r.followed {
			if f.rel.Kind != catalog.Table || r.o.Tables.IsBehind(f.rel.ID) || r.o.Tables.ChangedSince(f.rel.ID, f.after) {
				read = append(read, f)
				sources = append(sources, bus.Source{Relation: f.rel.ID, From: feed.Place{After: f.after}, Unique: f.out.uniqueColumns(),
					IsNew: r.from.Less(f.after), HoldsRows: f.out.mayTruncate()})
			}
		}
		events, err := r.o.Bus.SubscribeTo(ctx, r.v, sources...)
		if err != nil {
			return nil, nil, nil, err
		}
		first, err := events.Next()
		if err == nil {
			return events, read, first, nil
		}
		events.Close()
		if e, ok := errors.AsType[*bus.StartError](err); ok && errs.Is(err, errs.NotFound) {
			err = r.chooseResend(ctx, read[e.Source].out)
		}
		if err != nil {
			return nil, nil, nil, err
		}
	}
}

func (r *round) sendHistory(ctx context.Context) error {
	events, read, batch, err := r.subscribe(ctx)
	if err != nil {
		return err
	}
	defer events.Close()
	if len(batch) == 0 {
		return nil
	}
	endOf, err := r.findEnds()
	for ; err == nil && len(batch) > 0; batch, err = events.Next() {
		for i := range batch {
			e := &batch[i]
			if !r.from.Less(r.encoder.at) || r.encoder.at.Less(e.Position) {
				at, err := endOf(e.Position)
				if err == nil {
					err = r.beginAt(at)
				}
				if err != nil {
					return err
				}
			}
			if !r.skipped.Less(r.encoder.at) {
				continue
			}
			if err := r.sendChange(ctx, read[e.Source].out, read[e.Source].input, &e.Change); err != nil {
				return err
			}
		}
		if err := r.tend(ctx); err != nil {
			return err
		}
	}
	return err
}

// findEnds returns a function that gives the end of the transaction to which a change at a Position belongs.
func (r *round) findEnds() (func(log.Position) (log.Position, error), error) {
	// A table that is handed over within a merged transaction would get some changes twice. That is worse than a relation that is late.
	isLate := func(f followed) bool { return f.after.Less(r.from) }
	if (len(r.compared)+len(r.reloaded) > 0 || slices.ContainsFunc(r.followed, isLate)) && !r.isCopying() {
		return func(log.Position) (log.Position, error) { return r.v.Value.At, nil }, nil
	}
	var inputs []*catalog.Relation
	for _, f := range r.followed {
		inputs = append(inputs, f.rel)
	}
	return r.o.Bus.Feed.CommonCuts(r.v.Value, viewsAmong(inputs), r.from)
}

// beginAt makes the following changes a part of the transaction that ends at a Position.
func (r *round) beginAt(at log.Position) (err error) {
	if r.encoder.at != at {
		err = r.commit()
		r.encoder.at = at
	}
	return err
}

func (r *round) commit() error {
	if r.encoder.changes > 0 || !r.skipped.Less(r.encoder.at) {
		r.progress.reach(end{at: r.encoder.at, sent: time.Now(), isCommit: true})
	}
	if r.encoder.changes == 0 {
		return nil
	}
	return r.encoder.commit()
}

func (r *round) sendChange(ctx context.Context, out *output, in input, c *feed.Change) error {
	if in.rowsOf == nil {
		return r.encoder.change(out, c.Before, c.After)
	}
	rows, err := in.rowsOf(ctx, c)
	if err != nil && ctx.Err() == nil { // The cause may quote a value that the subscriber may not read.
		return errs.SQL(codes.DataException, "the query or the row filter of %q fails on a row at position %v", out.rel.Name, c.Position)
	}
	for i := 0; i < len(rows) && err == nil; i++ {
		err = r.encoder.change(out, nil, rows[i])
	}
	return err
}
