package publish

import (
	"bytes"
	"context"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/schemachange"
)

// difference implements schemachange.Difference. A row whose record would be the same as before gets none.
type difference struct {
	old, new target
	at       log.Position
	// only is schemachange.Rewrite.Only. separate is set if one record cannot hold both an old and a new row.
	only, separate bool
	oldRows        *jsonEncoder
	newRows        *jsonEncoder
	a, b           []byte
	write          recordWriter
	now            int64
}

// Difference prepares the records of a rewrite. It fails when the publication's writer would.
func (p *Publisher) Difference(ctx context.Context, r schemachange.Rewrite) (schemachange.Difference, error) {
	term, err := p.leading()
	if err != nil {
		return nil, err
	}
	j := &job{Publisher: p, term: term, publication: r.Publication}
	d := &difference{at: p.o.Log.End(), only: r.Only, write: r.Write, now: time.Now().UnixMilli()}
	if err := p.o.Allowed(r.Publication.OwnerID(), r.Old, r.Member.Topic); err != nil {
		return nil, err
	}
	if err := j.aim(ctx, &d.old, r.Member, feed.ShapeOf(r.Old)); err != nil {
		return nil, err
	}
	if err := j.aim(ctx, &d.new, r.Member, feed.ShapeOf(r.New)); err != nil {
		return nil, err
	}
	d.oldRows, d.newRows = newJSON(d.old.shape.Schema), newJSON(d.new.shape.Schema)
	if e, ok := d.new.encoder.(*debeziumEncoder); ok {
		e.former = d.old.encoder.(*debeziumEncoder)
		d.separate = e.valueSchema != e.former.valueSchema
	}
	return d, nil
}

// compare reports whether two rows have the same record key, and whether they have the same value too.
func (d *difference) compare(before, after row.Row) (sameKey, same bool) {
	if before == nil || after == nil {
		return false, false
	}
	if !bytes.Equal(d.old.keyOf(before), d.new.keyOf(after)) {
		return false, false
	}
	if e, ok := d.new.encoder.(*debeziumEncoder); ok {
		d.a, d.b = e.former.row(d.a[:0], before), e.row(d.b[:0], after)
	} else {
		d.a, d.b = d.oldRows.rows.AppendJSON(d.a[:0], before), d.newRows.rows.AppendJSON(d.b[:0], after)
	}
	same = bytes.Equal(d.a, d.b)
	return same || !d.separate, same
}

func (d *difference) Retract(before, after row.Row) {
	before, after = d.old.shape.Project(before), d.new.shape.Project(after)
	switch sameKey, same := d.compare(before, after); {
	case !sameKey:
		d.old.write(d.write, &feed.Change{Op: feed.Delete, Before: before, Position: d.at}, d.now)
	case !same:
		d.new.write(d.write, &feed.Change{Op: feed.Update, Before: before, After: after, Position: d.at}, d.now)
	}
}

func (d *difference) Add(before, after row.Row) {
	before, after = d.old.shape.Project(before), d.new.shape.Project(after)
	// Without the delete of its old version, a row that has only been rewritten would look like a second one.
	if sameKey, _ := d.compare(before, after); !sameKey && (d.new.wanted[feed.Delete] || d.new.wanted[feed.Update] || before == nil && !d.only) {
		d.new.write(d.write, &feed.Change{Op: feed.Insert, After: after, Position: d.at}, d.now)
	}
}
