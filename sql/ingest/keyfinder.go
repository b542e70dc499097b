package ingest

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// KeyFinder determines which key of a table or keyed stream a record belongs to, so that an erasure can remove all records of a key. It
// decodes a record as the applier did: under the definition of the record's time, and with Committed or a Codec according to who wrote it. A
// rejected record may hold personal data too, so its key is searched for more leniently. One goroutine uses a KeyFinder at a time.
type KeyFinder struct {
	rel *catalog.Relation
	// layouts are the relation's past definitions, oldest first. Each applies from the Position From on.
	layouts []catalog.Layout
	// readers has an element for each of layouts, which is nil until it is needed.
	readers []*keyReader
	compile func(*catalog.Relation) (*Codec, error)
	ends    map[log.Effect]int64
	err     error
	// isGuess says that the record of the last digest may have another key.
	isGuess bool
}

// NewKeyFinder returns the finder of a relation. compile returns a codec of a definition, for the caller alone.
func NewKeyFinder(c *catalog.Catalog, rel *catalog.Relation, compile func(*catalog.Relation) (*Codec, error)) *KeyFinder {
	layouts := c.Layouts(rel)
	return &KeyFinder{rel: rel, layouts: layouts, readers: make([]*keyReader, len(layouts)), compile: compile, ends: map[log.Effect]int64{}}
}

// Err returns the first failure that has kept a record from being read. The digests must not be used then.
func (f *KeyFinder) Err() error { return f.err }

// Digest returns the digest of a record's key, or zero if it has none.
func (f *KeyFinder) Digest(r record.Record, effect log.Effect) log.KeyDigest {
	at := effect.Position
	if declared := f.layouts[0].From; at.Less(declared) { // a record older than the relation is read as a produced one, under the first definition
		at, effect.BySQL = declared, false
	}
	i := len(f.layouts) - 1
	for at.Less(f.layouts[i].From) {
		i--
	}
	if isRetired(&r) && effect.BySQL && i > 0 {
		i--
	}
	then, key := f.layouts[i].Relation, f.rel.ErasableKey()
	// The record has no such key if it is from before the key's columns existed, or from a time (era) when a key named another row.
	if f.err != nil || then.KeyEra != f.rel.KeyEra || slices.Max(key) >= len(then.Columns) {
		return log.KeyDigest{}
	}
	if f.readers[i] == nil {
		if f.readers[i], f.err = newKeyReader(then, key, f.compile); f.err != nil {
			return log.KeyDigest{}
		}
	}
	reader := f.readers[i]
	reader.isGuess = false
	found := reader.read(r, effect)
	f.isGuess = reader.isGuess
	producedErr := reader.produced.takeRegistryErr()
	lenientErr := reader.lenient.takeRegistryErr()
	f.err = cmp.Or(producedErr, lenientErr)
	if !reader.hasKey(found) {
		return log.KeyDigest{}
	}
	return rows.DigestAs(f.rel, then, key, found)
}

// DigestsOfRejected is Digest for a row of the relation's rejected records. A record whose key and value disagree belongs to both keys.
// isCertain is false if the record may belong to yet another key, because its own cannot be read or is only guessed.
func (f *KeyFinder) DigestsOfRejected(l log.Log, rejected row.Row) (ofValue, ofKey log.KeyDigest, isCertain bool) {
	original := func(v row.Value) []byte {
		if v.IsNull() {
			return nil
		}
		return record.Unreadable(v.Str())
	}
	const key, value, partition, offset = 1, 2, 3, 4 // These are indexes in catalog.RejectedColumns.
	r := record.Record{Key: original(rejected[key]), Value: original(rejected[value]), Offset: rejected[offset].Int()}
	effect := log.Effect{Partition: log.Partition{Topic: f.rel.Topic, Index: int32(rejected[partition].Int())}, Position: l.End()}
	// The row lacks the record's Position. Its offset shows under which definition it was appended, and any Position of that definition serves.
	for _, later := range slices.Backward(f.layouts[1:]) {
		before := log.Position{Epoch: later.From.Epoch, Sequence: later.From.Sequence - 1}
		if r.Offset >= f.endAt(l, log.Effect{Partition: effect.Partition, Position: before}) {
			break
		}
		effect.Position = before
	}
	ofValue = f.Digest(r, effect)
	isCertain = ofValue != log.KeyDigest{} && !f.isGuess
	return ofValue, f.Digest(record.Record{Key: r.Key}, effect), isCertain
}

// endAt is log.Log.EndAt with a cache, because it searches the log.
func (f *KeyFinder) endAt(l log.Log, at log.Effect) int64 {
	end, known := f.ends[at]
	if !known && f.err == nil {
		end, f.err = l.EndAt(at.Partition, at.Position)
		f.ends[at] = end
	}
	return end
}

// keyReader reads some columns from the records of one definition.
type keyReader struct {
	key       []int
	produced  *Codec
	committed *Committed
	// lenient reads a value whose other fields do not fit their columns.
	lenient *mappingDecoder
	// fields find the columns in a value that is not valid JSON.
	fields []*regexp.Regexp
	// isGuess is set when search takes a column from a text that may spell it otherwise, or that has its field twice.
	isGuess bool
}

func newKeyReader(rel *catalog.Relation, key []int, compile func(*catalog.Relation) (*Codec, error)) (*keyReader, error) {
	newer := *rel
	newer.Mapping = max(rel.Mapping, catalog.RecordSemantics)
	produced, err1 := compile(rel)
	lenient, err2 := compile(&newer)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	k := &keyReader{key: key, produced: produced, committed: NewCommitted(rel), lenient: lenient.decoder}
	k.lenient.values.Lenient = true
	k.lenient.begin(Place{})
	for _, i := range key {
		k.lenient.values.SetDefault(i, row.Null) // so that the record's key is used instead of a default
		k.fields = append(k.fields, regexp.MustCompile(`"`+regexp.QuoteMeta(rel.Columns[i].Name)+`"\s*:\s*(?:"([^"]*)"|([^\s,}]+))`))
	}
	return k, nil
}

func (k *keyReader) hasKey(found row.Row) bool {
	return found != nil && !slices.ContainsFunc(k.key, func(i int) bool { return found[i].IsNull() || isMissing(found[i]) })
}

// read returns a row with as much of a record's key as can be found.
func (k *keyReader) read(r record.Record, effect log.Effect) row.Row {
	at := Place{Topic: effect.Partition.Topic, Partition: effect.Partition.Index, Position: effect.Position}
	if effect.BySQL {
		if found, reason := k.committed.decodeRow(r, at); reason == "" {
			return found
		}
	} else if found := k.readProduced(r, at); found != nil {
		return found
	}
	r = record.Record{Key: r.Key, Value: r.Value} // the rejected records keep only key and value, and must yield the same key
	if found := k.readProduced(r, at); found != nil {
		return found
	}
	return k.search(r)
}

// readProduced returns nil for a record that becomes no row.
func (k *keyReader) readProduced(r record.Record, at Place) row.Row {
	k.produced.begin(at)
	if found, _, reason := k.produced.decode(r, at); reason == "" {
		return found
	}
	return nil
}

// search takes each column from the first place that has it: the value's fields, the record's key, or the text of the value.
func (k *keyReader) search(r record.Record) row.Row {
	m := k.lenient
	found, ofKey := make(row.Row, len(m.schema.Columns)), make(row.Row, len(m.schema.Columns))
	if v, err := m.read(&r, 0, true); err == nil {
		for i, value := range v.Row {
			if !isMissing(value) {
				found[i] = row.Own(value)
			}
		}
		_ = m.Generate(found) // the key may not need the column that fails
	}
	if m.keys != nil {
		m.fillPrimaryKey(ofKey, r.Key)
	}
	for n, i := range k.key {
		if found[i].IsNull() {
			found[i] = ofKey[i]
		}
		if !found[i].IsNull() {
			// A decoder may have replaced the bytes of another encoding.
			k.isGuess = k.isGuess || found[i].Kind() == row.KindText && strings.ContainsRune(found[i].Str(), utf8.RuneError)
			continue
		}
		if matches := k.fields[n].FindAllSubmatch(r.Value, 2); matches != nil {
			text := string(matches[0][1]) + string(matches[0][2])
			if v, err := row.ParseText(m.schema.Columns[i].Type, text); err == nil {
				found[i] = v
			}
			k.isGuess = k.isGuess || len(matches) > 1 || strings.ContainsAny(text, `\"`) || !utf8.ValidString(text)
		}
	}
	return found
}
