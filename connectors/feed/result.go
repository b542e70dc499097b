package feed

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// result turns the changes of a relation into those of a query's result, as JSON. It is for one goroutine at a time.
type result struct {
	reader
	*definition
	*Encoding
	// secret is hashed into the keys that identify rows where the result does not show the relation's key.
	secret []byte
	mark   string // the suffix of this result's tokens; see MarkSeparator
	// namesEvents says that the tokens name an event instead of counting the rows before it.
	namesEvents bool
	// cover waits until the present read may work on a change of the relation.
	cover func(before, after row.Row) error
}

func newResult(ctx context.Context, o *Options, d *definition) (_ *result, err error) {
	r := &result{reader: reader{o: o, rel: d.query.Relation()}, definition: d, Encoding: NewEncoding(d.query.Columns(), d.query.Key())}
	owner := d.query.Owner()
	if numberedByShard(r.rel) {
		owner += " in shards: " + strconv.Itoa(int(o.Shards.Shard().Count))
	}
	if owner != "" {
		r.mark = MarkSeparator + strconv.FormatUint(xxh3.HashString(owner), 36)
	}
	if d.mirror {
		r.mark += mirrorMark
	}
	sharded := o.Catalog.Current().Sharded(r.rel)
	if d.request.Follow {
		r.mark += sourceMark + strconv.FormatUint(uint64(r.rel.ID), 36)
	}
	r.mark += o.timelineMark()
	r.namesEvents = r.rel.Events != nil || d.request.Follow && r.rel.Kind == catalog.Stream && !sharded
	r.followsView = !d.mirror && o.isViewOfEvents(r.rel)
	// A hidden _rowid reveals nothing about its row, and needs no secret.
	if len(d.query.Key()) == 0 && (r.store() != nil || r.rel.Events != nil) && (r.rel.Kind != catalog.Table || r.rel.HasVisibleKey()) {
		r.secret, err = Secret(ctx, o.Log)
		// Otherwise a subscriber could test guesses in another table.
		r.secret = binary.BigEndian.AppendUint64(slices.Clip(r.secret), uint64(r.rel.ID))
	}
	return r, err
}

// CreateSecret creates the Secret ahead of its first use, which may be on a follower, or after the last backup.
func CreateSecret(ctx context.Context, l log.Log) error {
	_, err := Secret(ctx, l)
	return err
}

// Secret returns the server's secret. It is hashed into the keys of rows, so that a subscriber cannot guess the column values behind a key.
// It also signs tokens and the cookies of logins.
func Secret(ctx context.Context, l log.Log) ([]byte, error) { return auth.Secret(ctx, l) }

// emit receives the change of one row of a result. key, before and after are JSON, and before or after is nil where there is no row. sort is
// the sort text of after.
type emit func(key, before, after []byte, sort string) error

// resultRow is a row of a result as JSON. The zero value is no row.
type resultRow struct {
	key, object []byte
	sort        string
}

// rendered returns a visitor that computes the result's rows for each change of the relation, and passes them to fn if they differ.
func (r *result) rendered(compute rowsOf, fn emit) visitor {
	return func(o origin, before, after row.Row) error {
		if err := r.cover(before, after); err != nil {
			return err
		}
		if before == nil {
			return r.render(compute, o, after, func(is resultRow) error { return fn(is.key, nil, is.object, is.sort) })
		}
		was, err := r.renderOne(compute, o, before)
		if err != nil {
			return err
		}
		is, err := r.renderOne(compute, o, after)
		switch {
		case err != nil || bytes.Equal(was.object, is.object) && was.sort == is.sort:
			return err
		case is.object == nil:
			return fn(was.key, was.object, nil, "")
		case was.object == nil || bytes.Equal(was.key, is.key):
			return fn(is.key, was.object, is.object, is.sort)
		}
		// Equal keys can be written differently, such as 1.0 and 1.00.
		if err := fn(was.key, was.object, nil, ""); err != nil {
			return err
		}
		return fn(is.key, nil, is.object, is.sort)
	}
}

// renderOne is render for a row that can change, which has at most one row in the result.
func (r *result) renderOne(compute rowsOf, o origin, of row.Row) (one resultRow, err error) {
	err = r.render(compute, o, of, func(is resultRow) error {
		one = is
		return nil
	})
	return one, err
}

// render passes the result's rows of a row to fn. The row may be nil.
func (r *result) render(compute rowsOf, o origin, of row.Row, fn func(resultRow) error) error {
	if of == nil {
		return nil
	}
	earlier := 0
	return compute(of, func(out row.Row) error {
		sort, err := r.query.Sort(of)
		if err != nil {
			return err
		}
		o := o
		if e := r.rel.Events; e != nil { // the heap does not know an event's number within its append, and an erased key's revisions are used again
			o = origin{key: rows.Key(nil, r.rel.AsTable(), of), n: of[e.Position].Int()}
		}
		key := r.key(o, out)
		if earlier > 0 { // A query with several rows for one event has string keys.
			key = fmt.Appendf(key[:len(key)-1], `:%d"`, earlier)
		}
		earlier++
		return fn(resultRow{key, r.Object(out), sort})
	})
}

// keyBytes is how much of a hash a string key has: no two of 2³² rows are likely to share one.
const keyBytes = 12

// key returns the JSON that identifies a row of the result: its key columns if the result shows them, and otherwise a string derived from the
// row's origin.
func (r *result) key(o origin, out row.Row) []byte {
	if key := r.Key(out); key != nil {
		return key
	}
	b := make([]byte, 0, 32)
	b = append(b, '"')
	if r.rel.AppendOnly { // the members of a cluster agree on a row's ordinal, but not on its Position
		if r.rel.Spread != nil || o.n < 0 { // see gather and computed
			b = append(append(b, o.at.String()...), ':')
		}
		return append(strconv.AppendInt(b, o.n, 10), '"')
	} else if r.store() == nil && r.rel.Events == nil {
		b = append(b, o.at.String()...)
	} else {
		sum := sha256.Sum256(slices.Concat(r.secret, o.key))
		b = base64.RawURLEncoding.AppendEncode(b, sum[:keyBytes])
	}
	if !r.rel.Keyed() {
		b = strconv.AppendInt(append(b, ':'), o.n, 10)
	}
	return append(b, '"')
}
