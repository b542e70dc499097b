package ingest

import (
	"regexp"
	"slices"
	"strconv"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// KeyFinder tells which key of a table or keyed stream a record belongs to, for an erasure. It reads a record by the definition of its time,
// and reads only the key's columns, so it also finds the key of a rejected record. One goroutine uses it at a time.
type KeyFinder struct{ layouts []*layoutKeys }

// NewKeyFinder compiles the finder of a relation. compile returns the codec of a definition.
func NewKeyFinder(l log.Log, c *catalog.Catalog, rel *catalog.Relation, compile func(*catalog.Relation) (*Codec, error)) (*KeyFinder, error) {
	f := &KeyFinder{}
	for n, then := range c.Layouts(rel) {
		keys, err := newLayoutKeys(then, rel, compile)
		for i := int32(0); n > 0 && i < then.Partitions && err == nil; i++ {
			var first int64
			first, err = l.EndAt(log.Partition{Topic: rel.Topic, Index: i}, log.Position{Epoch: then.Since.Epoch, Sequence: then.Since.Sequence - 1})
			keys.first = append(keys.first, first)
		}
		if err != nil {
			return nil, err
		}
		f.layouts = append(f.layouts, keys)
	}
	return f, nil
}

// Digest returns the digest of a record's key; zero: it has none.
func (f *KeyFinder) Digest(partition int32, r record.Record) log.KeyDigest {
	i := len(f.layouts) - 1
	for int(partition) < len(f.layouts[i].first) && r.Offset < f.layouts[i].first[partition] {
		i--
	}
	return f.layouts[i].digest(r)
}

// DigestOfRejected is Digest for a row of the relation's rejected records.
func (f *KeyFinder) DigestOfRejected(rejected row.Row) log.KeyDigest {
	original := func(v row.Value) []byte {
		if v.IsNull() {
			return nil
		}
		return record.Unreadable(v.Str())
	}
	return f.Digest(int32(rejected[3].Int()), record.Record{Key: original(rejected[1]), Value: original(rejected[2]), Offset: rejected[4].Int()})
}

// layoutKeys finds the keys of the relation now in the records of its earlier definition rel.
type layoutKeys struct {
	// first has the offset from which the definition holds in each partition that the topic had then.
	first     []int64
	now       *catalog.Relation
	rel       *catalog.Relation
	key       []int
	produced  *mapped
	committed *Committed
	// fields find the key's columns in a value that is not valid JSON.
	fields []*regexp.Regexp
}

func newLayoutKeys(rel, now *catalog.Relation, compile func(*catalog.Relation) (*Codec, error)) (*layoutKeys, error) {
	f, bare := &layoutKeys{rel: rel, now: now, key: now.ErasableKey()}, *rel
	if slices.Max(f.key) >= len(rel.Columns) {
		return f, nil // its records lack the key
	}
	bare.Columns, bare.Checks, bare.Indexes, bare.Exprs, bare.Program = slices.Clone(rel.Columns), nil, nil, nil, nil
	bare.Mapping = max(rel.Mapping, catalog.RecordSemantics)
	computed := slices.ContainsFunc(f.key, func(i int) bool { return rel.Columns[i].Generated != "" })
	for i, c := range rel.Columns {
		if slices.Contains(f.key, i) || slices.Contains(rel.Key, i) || computed || c.Hidden {
			continue
		}
		bare.Columns[i] = catalog.Column{Name: "\xff" + strconv.Itoa(i), Type: c.Type, Dropped: true}
		if c.Generated != "" || mapping.SourceOf(c.Options).Part != "" { // it takes no field of a CSV line
			bare.Columns[i].Options = map[string]string{mapping.Metadata: "none"}
		}
	}
	for _, i := range f.key {
		f.fields = append(f.fields, regexp.MustCompile(`"`+regexp.QuoteMeta(rel.Columns[i].Name)+`"\s*:\s*(?:"([^"]*)"|([^\s,}]+))`))
	}
	codec, err := compile(&bare)
	if err != nil {
		return nil, err
	}
	f.produced, f.committed = codec.mapped, NewCommitted(&bare)
	f.committed.system = nil
	f.produced.begin(Place{})
	return f, nil
}

// digest is KeyFinder.Digest. A key in the value comes before the record's own key.
func (f *layoutKeys) digest(r record.Record) log.KeyDigest {
	if f.produced == nil {
		return log.KeyDigest{}
	}
	readers := []func(record.Record) row.Row{f.fromValue, f.fromSQL, f.fromKey, f.fromText}
	if marked(r, valuesHeader) { // it has the exact values
		readers[0], readers[1] = readers[1], readers[0]
	}
	for _, read := range readers {
		if found := read(r); found != nil && !slices.ContainsFunc(f.key, func(i int) bool { return found[i].IsNull() || found[i].Kind() == missing.Kind() }) {
			return rows.DigestAs(f.now, f.rel, f.key, found)
		}
	}
	return log.KeyDigest{}
}

func (f *layoutKeys) fromValue(r record.Record) row.Row {
	if r.Value == nil {
		return nil
	}
	v, err := f.produced.read(&r, 0, true)
	if err != nil || f.produced.Generate(v.Row) != nil {
		return nil
	}
	return v.Row
}

func (f *layoutKeys) fromSQL(r record.Record) row.Row {
	if r.Value == nil && !marked(r, valuesHeader) {
		return nil
	}
	found, _ := f.committed.row(r, Place{})
	return found
}

func (f *layoutKeys) fromKey(r record.Record) row.Row {
	m, found := f.produced, make(row.Row, len(f.rel.Columns))
	if r.Key == nil {
		return nil
	}
	if m.keys != nil && m.identify(found, tombstoneKey(r)) != "" {
		found, _ = f.committed.tombstone(r.Key)
	} else if m.metadata != nil && m.fillMetadata(found, &r, 0) != nil {
		return nil
	}
	return found
}

func (f *layoutKeys) fromText(r record.Record) row.Row {
	found := make(row.Row, len(f.rel.Columns))
	for n, i := range f.key {
		match := f.fields[n].FindSubmatch(r.Value)
		if match == nil {
			return nil
		}
		var err error
		if found[i], err = row.ParseText(f.rel.Columns[i].Type, string(match[1])+string(match[2])); err != nil {
			return nil
		}
	}
	return found
}
