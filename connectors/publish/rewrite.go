package publish

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

// difference writes the records for the rewrite of a published table, and implements schemachange.Difference. The rewriting transaction
// passes it each row before and after the rewrite. A row whose record would be the same as before gets no record.
type difference struct {
	ctx      context.Context
	old, new *target
	at       log.Position
	// only is schemachange.Rewrite.Only.
	only             bool
	oldRows, newRows *jsonEncoder
	a, b             []byte
	write            recordWriter
	now              int64
}

// Difference prepares the records of a rewrite. It fails when the publication's writer would.
func (p *Publisher) Difference(ctx context.Context, r schemachange.Rewrite) (schemachange.Difference, error) {
	term, err := p.leading()
	if err != nil {
		return nil, err
	}
	j := &job{Publisher: p, term: term, publication: r.Publication}
	d := &difference{ctx: ctx, at: p.o.Log.End(), only: r.Only, write: r.Write, now: time.Now().UnixMilli()}
	former := *r.Member
	former.Relation = r.Old.ID
	if d.old, err = j.newTarget(r.Before, &former); err != nil {
		return nil, err
	}
	if d.new, err = j.newTarget(r.After, r.Member); err != nil {
		return nil, err
	}
	d.new.former = d.old
	d.new.authority = r.Old // The new table is not committed, so its caller has checked the privileges on it.
	for _, t := range []*target{d.old, d.new} {
		if !r.Member.Routes() {
			if _, err := t.destination(ctx, r.Member.Topic); err != nil {
				return nil, err
			}
		}
	}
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

// send writes a change. The fault of a row fails the rewrite, unless the publication skips such rows.
func (d *difference) send(t *target, c feed.Change) error {
	c.Position = d.at
	err := t.write(d.ctx, d.write, &c, d.now)
	if isRowFault(err) && t.publication.Option("on_fault") == catalog.SkipOnFault || err == nil {
		return nil
	}
	return fmt.Errorf("publication %q: %w", t.publication.Name, err)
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
