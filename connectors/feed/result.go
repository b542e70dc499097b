package feed

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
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
	// secret makes the keys of a result that does not show the relation's key.
	secret []byte
	mark   string // of its tokens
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
	r.followsView = !d.mirror && o.isViewOfEvents(r.rel)
	if len(d.query.Key()) == 0 && (r.store() != nil || r.rel.Events != nil) && (r.rel.Kind != catalog.Table || r.rel.HasVisibleKey()) { // a _rowid says nothing about its row
		r.secret, err = Secret(ctx, o.Log)
		r.secret = binary.BigEndian.AppendUint64(slices.Clip(r.secret), uint64(r.rel.ID)) // else guesses could be tried in another table
	}
	return r, err
}

// CreateSecret creates the Secret ahead of its first use, which may be on a follower.
func CreateSecret(ctx context.Context, l log.Log) error {
	_, err := Secret(ctx, l)
	return err
}

// Secret keeps a subscriber from guessing the columns that a string key was made of. It also signs tokens and the cookies of logins.
func Secret(ctx context.Context, l log.Log) ([]byte, error) { return auth.Secret(ctx, l) }

// emit takes the change of one row of a result: JSON, nil where there was or is no row. sort is that of after.
type emit func(key, before, after []byte, sort string) error

// rendered passes on the changes that are changes of the result.
func (r *result) rendered(fn emit) visitor {
	return func(o origin, before, after row.Row) error {
		oldKey, was, oldSort, err := r.render(o, before)
		if err != nil {
			return err
		}
		key, is, sort, err := r.render(o, after)
		switch {
		case err != nil || bytes.Equal(was, is) && oldSort == sort:
			return err
		case is == nil:
			return fn(oldKey, was, nil, "")
		case was == nil || bytes.Equal(oldKey, key):
			return fn(key, was, is, sort)
		}
		// Equal keys can be written differently, such as 1.0 and 1.00.
		if err := fn(oldKey, was, nil, ""); err != nil {
			return err
		}
		return fn(key, nil, is, sort)
	}
}

// render writes the result's row of a row, with its key and its sort; nil: there is none.
func (r *result) render(o origin, of row.Row) (key, object []byte, sort string, err error) {
	if of == nil {
		return nil, nil, "", nil
	}
	out, ok, err := r.query.Row(of)
	if err != nil || !ok {
		return nil, nil, "", err
	}
	if e := r.rel.Events; e != nil { // a purge changes an event's number within its append, and an erased key's revisions are used again
		o = origin{key: rows.Key(nil, r.rel.AsTable(), of), n: of[e.Position].Int()}
	}
	sort, err = r.query.Sort(of)
	return r.key(o, out), r.Object(out), sort, err
}

// keyBytes is how much of a hash a string key has: no two of 2³² rows are likely to share one.
const keyBytes = 12

func (r *result) key(o origin, out row.Row) []byte {
	if key := r.Key(out); key != nil {
		return key
	}
	b := make([]byte, 0, 32)
	b = append(b, '"')
	if r.rel.AppendOnly { // the members of a cluster agree on a row's ordinal, but not on its Position
		if r.rel.Spread != nil { // see gather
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
