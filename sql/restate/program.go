package restate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// Env is where a Program finds and decodes the records of events.
type Env struct {
	Log   log.Log
	Codec func(*catalog.Relation) (*ingest.Codec, error)
}

// Program is a compiled Restatement. One goroutine uses it at a time.
type Program struct {
	*catalog.Restatement
	// Check is set by the defining session, and gets each event that has changed. A value that cannot be computed is then an error. Without
	// Check the Restatement is committed and must not fail, so such a value is NULL.
	Check func(row.Row) error
	// Events counts the events that have changed or were removed, and Changed says which columns have another value in some event.
	Events  int64
	Changed []bool
	// Unread counts the events whose records were to be decoded again, and are gone.
	Unread int64

	columns  []int
	session  *expr.Ctx
	remove   expr.Evaluator
	convert  map[int]expr.Evaluator
	records  *records
	generate []ingest.Generated
	// added has the values of the new columns in the events from before them. next is the result of Restate.
	added, next row.Row
	was, is     []byte // scratch
}

// Compile returns the Program of a Restatement whose Before, After and Enums are set.
func Compile(env Env, r *catalog.Restatement) (_ *Program, err error) {
	p := &Program{Restatement: r, columns: r.Columns(), Changed: make([]bool, len(r.After.Columns)), convert: map[int]expr.Evaluator{}}
	p.session = expr.ForDefinition(r.After).Settings().At(r.Now).WithStyle(r.Dates, row.Style{})
	if r.TimeZone != "" {
		if p.session.Location, err = expr.Zone(r.TimeZone); err != nil {
			return nil, err
		}
	}
	if r.Remove != "" {
		if p.remove, err = compile(r, r.Remove, catalog.Column{Type: row.T(row.Bool)}); err != nil {
			return nil, err
		}
	}
	for column, text := range r.Convert {
		if p.convert[column], err = compile(r, text, r.After.Columns[column]); err != nil {
			return nil, err
		}
	}
	if len(r.Reread) > 0 {
		if p.records, err = newRecords(env, r); err != nil {
			return nil, err
		}
	}
	rules, err := write.Rules(r.After)
	if err != nil {
		return nil, err
	}
	p.generate = slices.DeleteFunc(rules.Generated, func(g ingest.Generated) bool { return !slices.Contains(r.Generate, g.Column) })
	for i := len(r.Before.Columns); i < len(r.After.Columns); i++ {
		v, err := r.After.Columns[i].Missing()
		if err != nil {
			return nil, err
		}
		p.added = append(p.added, v)
	}
	return p, nil
}

// compile binds a text over the earlier columns as the expression of one more generated column, which has the type of to.
func compile(r *catalog.Restatement, text string, to catalog.Column) (expr.Evaluator, error) {
	over := *r.Before
	over.Enums, over.Columns = r.Enums, append(slices.Clip(over.Columns), catalog.Column{Name: "\x00", Type: to.Type, Generated: text, Hidden: true})
	e, err := bind.Generated(&over, len(r.Before.Columns))
	if err != nil {
		return nil, err
	}
	return expr.Compile(e)
}

// Removes reports whether an event is removed.
func (p *Program) Removes(event row.Row) (bool, error) {
	if p.remove == nil {
		return false, nil
	}
	v, err := p.remove(p.session, event)
	if err != nil || v.IsNull() || !v.Bool() {
		return false, p.fault(event, err)
	}
	p.Events++
	return true, nil
}

// Restate returns an event that stays under the new definition. The result is valid until the next call. Records are read fastest in the
// order of their offsets.
func (p *Program) Restate(ctx context.Context, event row.Row) (row.Row, error) {
	return p.restate(ctx, event, nil, 0)
}

// restate is Restate for the event at index i of a result of decodeAll, which may be nil.
func (p *Program) restate(ctx context.Context, event row.Row, decoded []arrow.Array, i int) (row.Row, error) {
	next := append(append(p.next[:0], event...), p.added...)
	p.next = next
	var failure error
	set := func(column int, v row.Value, err error) {
		if err != nil {
			v, failure = row.Null, err
		}
		next[column] = v
	}
	for column, value := range p.convert {
		v, err := value(p.session, event)
		set(column, v, err)
	}
	if p.records != nil {
		var fields row.Row
		if decoded != nil {
			fields = p.records.peekFields(decoded, i, next, p)
		}
		refusal, err := p.records.fill(ctx, next, fields, p)
		if err != nil {
			return nil, err
		}
		if refusal != nil {
			failure = refusal
		}
	}
	for _, g := range p.generate {
		v, err := g.Value(next)
		set(g.Column, v, err)
	}
	if failure == nil && p.Check != nil && p.noteChanges(event, next) {
		failure = p.Check(next)
	}
	return next, p.fault(event, failure)
}

// noteChanges counts an event if it has changed, and reports that.
func (p *Program) noteChanges(event, next row.Row) (hasChanged bool) {
	for _, column := range p.columns {
		var was row.Value
		if column < len(event) {
			was = event[column]
		} else {
			was = p.added[column-len(event)]
		}
		if p.convert[column] != nil || p.differs(column, was, next[column]) {
			p.Changed[column], hasChanged = true, true
		}
	}
	if hasChanged {
		p.Events++
	}
	return hasChanged
}

// differs compares two values of a column. A NaN has several encodings, so their texts decide where those differ.
func (p *Program) differs(column int, a, b row.Value) bool {
	if a.IsNull() || b.IsNull() {
		return a.IsNull() != b.IsNull()
	}
	if row.Identical(a, b) {
		return false
	}
	p.was, p.is = row.EncodeRow(p.was[:0], row.Row{a}), row.EncodeRow(p.is[:0], row.Row{b})
	t := p.After.Columns[column].Type
	return !bytes.Equal(p.was, p.is) && a.StoredText(t) != b.StoredText(t)
}

// fault returns the error of the statement for an event on which it has failed. err may be nil.
func (p *Program) fault(event row.Row, err error) error {
	if err == nil || p.Check == nil {
		return nil
	}
	e, isSQL := errors.AsType[*errs.Error](err)
	partition, offset, isPlaced := placeOf(event, p.Before.SystemColumn(catalog.SystemPartition), p.Before.SystemColumn(catalog.SystemOffset))
	if !isSQL || !isPlaced {
		return err
	}
	located := *e
	located.Detail = fmt.Sprintf("The event has _partition = %d and _offset = %d.", partition, offset)
	if located.Hint == "" {
		located.Hint = "If the event is bad, remove it with remove_events()."
	}
	return &located
}

// placeOf returns where the record of an event is, from its columns p and o. Events from before a stream had its system columns have no place.
func placeOf(event row.Row, p, o int) (partition int32, offset int64, ok bool) {
	if p < 0 || o < 0 || event[p].IsNull() || event[o].IsNull() {
		return 0, 0, false
	}
	return int32(event[p].Int()), event[o].Int(), true
}
