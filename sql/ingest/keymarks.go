package ingest

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// On an external Kafka cluster, Kafka itself compacts a table's topic, by the bytes of keys within each partition. That is safe only if all
// records of a row have the same key and partition. This file inspects produced records and sets marks (log.Marks) on the topic, which say in
// what ways that may not hold.

// These are the names of the marks. They are stored, and must not change.
const (
	// KeysRespelled says that some keys identify their rows with other bytes than SQL would write, or are in other partitions.
	KeysRespelled = "respelled-keys"
	// KeysUnrelated says that some keys do not identify their rows.
	KeysUnrelated = "unrelated-keys"
	// KeysUnjudged says that some keys could not be compared with their rows, because a schema was missing.
	KeysUnjudged = "unjudged-keys"
	// keyForm describes how keys are encoded: its value and a row together determine the bytes of the row's key.
	keyForm = "key-form"
	// nullValues says that a producer has deleted a row.
	nullValues = "null-values"
	// misplacedBy, followed by a partitioner's name, says that a record is not in the partition which that partitioner chooses.
	misplacedBy = "misplaced-by-"
)

var partitioners = []string{"murmur2", "crc32", "fnv1a"}

// DeletesMayMiss reports whether a producer may have deleted a row under another key, or in another partition, than an earlier record of that
// row has. Compaction would then remove the delete and keep the earlier record.
func DeletesMayMiss(m log.Marks) bool {
	placed := slices.ContainsFunc(partitioners, func(name string) bool { return !m.Has(misplacedBy + name) })
	return m.Has(nullValues) && (m[keyForm] == log.MixedMark || !placed)
}

// MarkKeys notes in marks how the keys and partitions of a table's produced records differ from those that SQL would write. The topic has n
// partitions.
func (c *Codec) MarkKeys(marks log.Marks, b log.PartitionBatch, n int32) {
	if !c.readsRecordKeys() {
		marks.Set(KeysUnrelated)
		return
	}
	c.decoder.begin(Place{})
	own, into := writtenFormat(c.Relation), make(row.Row, len(c.schema.Columns))
	var misplaced [3]bool
	_ = c.it.Each(b.Batch, func(_ int32, r record.Record) error { // whoever applies the batch reports its damage
		c.decoder.noteKey(&r)
		if r.Value == nil {
			marks.Set(nullValues)
		}
		for i, name := range partitioners {
			misplaced[i] = misplaced[i] || PartitionBy(name, r.Key, n) != b.Partition.Index
		}
		if mismatchMark := c.decoder.matchKeyToRow(into, &r); mismatchMark != "" {
			marks.Set(mismatchMark)
			marks.Set(KeysRespelled)
			return nil
		}
		form := "own" // The key is exactly what SQL would write.
		if !c.isKeyInFormat(own, into, r.Key) {
			form = c.formOf(into, r.Key)
		}
		marks.Add(keyForm, form)
		if form != "own" || PartitionBy(c.Relation.Options[mapping.Partitioner], r.Key, n) != b.Partition.Index {
			marks.Set(KeysRespelled)
		}
		return nil
	})
	for i, name := range partitioners {
		if misplaced[i] {
			marks.Set(misplacedBy + name)
		}
	}
	if c.takeRegistryErr() != nil {
		marks.Set(KeysUnjudged)
	}
}

// matchKeyToRow fills the primary key of into from a record's key. It returns "" if the key identifies the row that the record writes, and otherwise
// KeysUnrelated or KeysUnjudged.
func (m *mappingDecoder) matchKeyToRow(into row.Row, r *record.Record) (mismatchMark string) {
	if r.Key == nil {
		return KeysUnrelated
	}
	mismatchMark = KeysUnrelated
	if id, _, framed := schema.Frame(r.Key); framed && m.keys.Format == "auto" {
		if _, err := m.keySchemas.schema(id); err != nil {
			mismatchMark = KeysUnjudged
		}
	}
	values, guessed, err := m.keyValues(m.keys, r.Key)
	if err != nil {
		return mismatchMark
	}
	for n, i := range m.Relation.Key {
		into[i] = values[n]
	}
	if !guessed || r.Value == nil { // a value that disagrees is rejected
		return ""
	}
	v, err := m.decodeValue(r, false)
	if err != nil {
		return KeysUnjudged
	}
	for _, i := range m.Relation.Key {
		if given := v.Row[i]; !given.IsNull() && !m.lacks(given) && row.CompareTyped(m.schema.Columns[i].Type, given, into[i]) != 0 {
			return mismatchMark
		}
	}
	return ""
}

// formOf describes how the record key of a row is encoded, such as "json" or "schema 7". It returns log.MixedMark if one row could have
// several keys of this form.
func (c *Codec) formOf(r row.Row, key []byte) string {
	for _, format := range []string{"json", "binary"} {
		if c.isKeyInFormat(format, r, key) {
			return format
		}
	}
	if id, _, framed := schema.Frame(key); framed {
		if fields, known := c.decoder.keySchemas.countFields(key); known && fields > len(c.Relation.Key) {
			return log.MixedMark
		} else if known {
			return fmt.Sprint("schema ", id)
		}
	}
	// For any other key, the form is a hash of the text that surrounds the row's values.
	rest := sha256.New()
	for _, i := range slices.Backward(c.Relation.Key) {
		c.scratchKey = row.AppendText(c.scratchKey[:0], c.schema.Columns[i].Type, r[i])
		at := bytes.LastIndex(key, c.scratchKey)
		if at < 0 {
			return log.MixedMark
		}
		_, _ = fmt.Fprintf(rest, "%q", key[at+len(c.scratchKey):])
		key = key[:at]
	}
	_, _ = rest.Write(key)
	return fmt.Sprintf("%x", rest.Sum(nil)[:8])
}

// HasOneKeyPerRow reports whether SQL writes equal primary keys of a table as equal bytes. It does not for '1 day' and '24 hours', or for [1] and [1.0].
func HasOneKeyPerRow(rel *catalog.Relation) bool {
	return !slices.ContainsFunc(rel.Key, func(i int) bool {
		t := rel.Columns[i].Type
		if t.OID == row.Numeric || t.OID == row.BPChar || t.OID == row.Float4 || t.OID == row.Float8 { // see jsonrow.Canonical
			return false
		}
		if row.IsArray(t.OID) {
			t = t.Element()
		}
		if row.IsEnum(t.OID) || t.OID == row.TimeTZ || row.KindOf(t.OID) == row.KindExtended {
			return false
		}
		return !t.Has(row.ArrowEquality) || row.KindOf(t.OID) == row.KindFloat
	})
}
