package postgres

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/views/catalog"
)

// layout maps the source's tuples to the rows of one version of a table.
type layout struct {
	rel     *catalog.Relation
	columns []column
	// places has the index of each column in a row; -1: the table lacks the column.
	places []int
	// identity are the places of the replica identity. byKey says that they include the primary key.
	identity []int
	byKey    bool
	// blank is a new row before the source's values: it has the defaults of the other columns.
	blank row.Row
}

// newLayout matches columns by name. When the table lacks one, it gives an error beside a layout that ignores the column.
func newLayout(rel *catalog.Relation, columns []column) (l *layout, err error) {
	l = &layout{rel: rel, columns: columns, blank: make(row.Row, len(rel.Columns))}
	for _, c := range columns {
		place := placeOf(rel, c.Name)
		l.places = append(l.places, place)
		if place < 0 {
			err = misfit(rel, "it lacks column %q", c.Name)
		} else if c.identity {
			l.identity = append(l.identity, place)
		}
	}
	l.byKey = !slices.ContainsFunc(rel.Key, func(place int) bool { return !slices.Contains(l.identity, place) })
	for i, c := range rel.Columns {
		if c.Const != nil && !c.Dropped {
			l.blank[i], _ = sourceFormat.ParseText(c.Type, *c.Const) // it was checked when it was defined
		}
	}
	return l, err
}

// sourceFormat reads the text forms that sessionSettings ask for. A backlog may have an enum's label from before a rename.
var sourceFormat = row.Format{Former: true}

// parse returns a copy of base with a tuple's values, or with those of the replica identity only. An unchanged TOAST value is base's.
func (to target) parse(base row.Row, tuple []field, identityOnly bool) (row.Row, error) {
	r := slices.Clone(base)
	return r, to.parseInto(r, tuple, identityOnly)
}

func (to target) parseInto(r row.Row, tuple []field, identityOnly bool) (err error) {
	for i, f := range tuple {
		switch place := to.places[i]; {
		case place < 0 || identityOnly && !to.columns[i].identity:
		case f.kind == fieldNull:
			r[place] = row.Null
		case f.kind == fieldText:
			if err = sourceFormat.ParseInto(&r[place], to.rel.Columns[place].Type, f.text); err != nil {
				return fmt.Errorf("column %q: %w", to.columns[i].Name, err)
			}
		}
	}
	if r.Bytes() < smallRow {
		return nil
	}
	most, key := to.largestRecord(), int64(0)
	for _, place := range to.rel.Key {
		key += r[place:place+1].Bytes() * jsonGrowth
	}
	if room := int64(most) - key; r.Bytes()*jsonGrowth > room && int64(len(jsonrow.NewEncoder(to.rel.RowSchema()).AppendJSON(nil, r))) > room {
		return fmt.Errorf("the row is larger than %v", most)
	}
	return nil
}

// largestRecord bounds the key and value of a row's record.
func (to target) largestRecord() limit.Bytes {
	if batch := limit.Bytes(to.w.replica.LargestBatch(to.rel)); batch > 0 {
		return min(maxRecord, batch-min(batch/4, recordExtras))
	}
	return maxRecord
}

const (
	// maxRecord keeps a row's record within half a journal file, which is the most that the log takes.
	maxRecord = 30 * limit.MiB
	// recordExtras is left in a batch for its header and those of a record.
	recordExtras = 16 * limit.KiB
	// smallRow is the size of rows that any topic is taken to have room for.
	smallRow = 2 << 10
	// jsonGrowth is the most bytes that JSON needs for one.
	jsonGrowth = 6
	// maxRejected bounds the values of a rejected row.
	maxRejected = int(limit.MiB)
)

// record writes a tuple as the key and value of a record, with each value in its text form.
func (to target) record(tuple []field) (key, value []byte) {
	keys, values := map[string]*string{}, map[string]*string{}
	most := min(maxRejected, int(to.largestRecord())/(2*jsonGrowth+1))
	for i, f := range tuple {
		name := to.columns[i].Name
		switch f.kind {
		case fieldText:
			values[name] = new(f.text[:min(len(f.text), most/len(tuple))])
		case fieldNull:
			values[name] = nil
		}
		if slices.Contains(to.rel.Key, to.places[i]) {
			keys[name] = values[name]
		}
	}
	key, _ = json.Marshal(keys) // maps of strings always have a JSON form
	value, _ = json.Marshal(values)
	return key, value
}

// unfit reports whether an error is the fault of a value: a data exception or a violated constraint.
func unfit(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && (strings.HasPrefix(string(e.State), "22") || e.Kind == errs.Constraint)
}

// digest stands for the values of a row at some places.
type digest = xxh3.Uint128

func digestOf(rel *catalog.Relation, places []int, r row.Row) digest {
	b := make([]byte, 0, 256)
	for _, place := range places {
		if !r[place].IsNull() {
			b = row.AppendText(append(b, 1), rel.Columns[place].Type, r[place])
		}
		b = append(b, 0)
	}
	return xxh3.Hash128(b)
}

// rowIndex finds the keys of rows by their values at some places. Several rows may have the same values. A nil index is empty.
type rowIndex struct {
	rel    *catalog.Relation
	places []int
	keys   map[digest][][]byte
}

func (x *rowIndex) empty() bool { return x == nil || len(x.keys) == 0 }

func (x *rowIndex) add(r row.Row, key []byte) {
	d := digestOf(x.rel, x.places, r)
	x.keys[d] = append(x.keys[d], key)
}

// count is the number of rows that are like r.
func (x *rowIndex) count(r row.Row) int { return len(x.keys[digestOf(x.rel, x.places, r)]) }

// take removes and gives the key of one row that is like r; nil when there is none.
func (x *rowIndex) take(r row.Row) []byte {
	if x.empty() {
		return nil
	}
	d := digestOf(x.rel, x.places, r)
	keys := x.keys[d]
	switch len(keys) {
	case 0:
		return nil
	case 1:
		delete(x.keys, d)
	default:
		x.keys[d] = keys[1:]
	}
	return keys[0]
}

func (x *rowIndex) all() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if x == nil {
			return
		}
		for _, keys := range x.keys {
			for _, key := range keys {
				if !yield(key) {
					return
				}
			}
		}
	}
}

// remove forgets one row.
func (x *rowIndex) remove(r row.Row, key []byte) {
	d := digestOf(x.rel, x.places, r)
	x.keys[d] = slices.DeleteFunc(x.keys[d], func(k []byte) bool { return bytes.Equal(k, key) })
}
