package publish

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

// transactionWriter writes records into the transaction of a schemachange.Succession.
type transactionWriter struct {
	ctx   context.Context
	at    log.Position
	now   int64
	write recordWriter
	// failed is the first error of the transaction.
	failed error
}

func (p *Publisher) newTransactionWriter(ctx context.Context, s schemachange.Succession) *transactionWriter {
	w := &transactionWriter{ctx: ctx, at: p.o.Log.End(), now: time.Now().UnixMilli()}
	w.write = func(p log.Partition, timestamp int64, key, value []byte, headers ...record.Header) {
		if w.failed == nil {
			w.failed = s.Write(p, timestamp, key, value, headers...)
		}
	}
	return w
}

// send writes a change. The fault of a row fails the transaction, unless the publication skips such rows.
func (w *transactionWriter) send(t *target, c feed.Change) error {
	c.Position = w.at
	_, err := t.send(w.ctx, w.write, &c, w.now, func(fault error) error {
		if t.publication.Option("on_fault") == catalog.SkipOnFault {
			return nil
		}
		return fault
	})
	if err != nil {
		return fmt.Errorf("publication %q: %w", t.publication.Name, err)
	}
	return w.failed
}

// openTarget returns the target of a member of any catalog. It fails when the publication's writer would. The owner must be allowed to read
// the committed relation authority.
func (p *Publisher) openTarget(ctx context.Context, snap *catalog.Snapshot, m *catalog.Member, authority *catalog.Relation) (*target, error) {
	term, err := p.leading()
	if err != nil {
		return nil, err
	}
	t, err := (&job{Publisher: p, term: term, publication: snap.PublicationByID(m.Publication)}).newTarget(snap, m)
	if err != nil {
		return nil, err
	}
	t.authority = authority
	if !m.Routes() {
		_, err = t.destination(ctx, m.Topic)
	}
	return t, err
}

// Retract implements schemachange.Publisher.
func (p *Publisher) Retract(ctx context.Context, s schemachange.Succession) error {
	old, _ := s.Before.ByID(s.Former.Relation)
	t, err := p.openTarget(ctx, s.Before, s.Former, old)
	if err != nil {
		return err
	}
	events, err := p.o.Bus.Subscribe(ctx, bus.Source{Relation: old.ID, Now: true, From: feed.Place{Snapshot: true}})
	if err != nil {
		return err
	}
	defer events.Close()
	w := p.newTransactionWriter(ctx, s)
	return eachOfSnapshot(ctx, events, func(c *feed.Change) error { return w.send(t, feed.Change{Op: feed.Delete, Before: c.After}) })
}

// difference writes the records for a new definition of a published table, and implements schemachange.Difference. The transaction
// passes it each row before and after. A row whose record would be the same as before gets no record.
type difference struct {
	*transactionWriter
	old, new *target
	// only is schemachange.Succession.Only.
	only             bool
	oldRows, newRows *jsonEncoder
	a, b             []byte
}

// Difference implements schemachange.Publisher.
func (p *Publisher) Difference(ctx context.Context, s schemachange.Succession) (_ schemachange.Difference, err error) {
	d := &difference{transactionWriter: p.newTransactionWriter(ctx, s), only: s.Only}
	old, _ := s.Before.ByID(s.Former.Relation)
	if d.old, err = p.openTarget(ctx, s.Before, s.Former, old); err != nil {
		return nil, err
	}
	// The new relation is not committed, so the caller has checked the privileges on it.
	if d.new, err = p.openTarget(ctx, s.After, s.Next, old); err != nil {
		return nil, err
	}
	d.new.former = d.old
	d.oldRows, d.newRows = newJSON(d.old.keySchema, d.old.valueSchema), newJSON(d.new.keySchema, d.new.valueSchema)
	return d, nil
}

// compare reports whether a single record can replace the old row with the new row, and whether that record would have the same value as the
// topic already has.
func (d *difference) compare(before, after row.Row) (replaces, same bool, err error) {
	if before == nil || after == nil {
		return false, false, nil
	}
	if same, err := sameAddress(d.ctx, d.old, before, d.new, after); err != nil || !same {
		return false, false, err
	}
	old, oldErr := d.old.address(d.ctx, before)
	now, err := d.new.address(d.ctx, after)
	if oldErr != nil || err != nil { // writing the rows reports their faults
		return false, false, nil
	}
	before, after = d.old.project(before), d.new.project(after)
	separate := false // set if one record cannot hold both an old and a new row
	if e, ok := now.encoder.(*debeziumEncoder); ok {
		e.former = old.encoder.(*debeziumEncoder)
		d.a, d.b, separate = e.former.row(d.a[:0], before), e.row(d.b[:0], after), e.valueSchema != e.former.valueSchema
	} else {
		d.a, d.b = d.oldRows.rows.AppendJSON(d.a[:0], before), d.newRows.rows.AppendJSON(d.b[:0], after)
	}
	same = bytes.Equal(d.a, d.b)
	return same || !separate, same, nil
}

func (d *difference) Retract(before, after row.Row) error {
	before, after = d.old.shape.Project(before), d.new.shape.Project(after)
	switch replaces, same, err := d.compare(before, after); {
	case err != nil:
		return err
	case !replaces:
		return d.send(d.old, feed.Change{Op: feed.Delete, Before: before})
	case !same:
		return d.send(d.new, feed.Change{Op: feed.Update, Before: before, After: after})
	}
	return nil
}

func (d *difference) Add(before, after row.Row) error {
	before, after = d.old.shape.Project(before), d.new.shape.Project(after)
	replaces, _, err := d.compare(before, after)
	// If the publication has not sent the delete of the old version, a row that was only rewritten would look like a second row.
	if err == nil && !replaces && (d.new.wanted[feed.Delete] || d.new.wanted[feed.Update] || before == nil && !d.only) {
		return d.send(d.new, feed.Change{Op: feed.Insert, After: after})
	}
	return err
}
