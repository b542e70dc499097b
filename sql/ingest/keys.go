package ingest

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"hash/fnv"
	"math"
	"slices"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A Kafka consumer expects all records of one row to have the same key bytes and the same partition, whether SQL or a producer wrote them.
// This file encodes a primary key as a record key, in the default (canonical) format or in the table's key_format, and implements the
// partitioners of common Kafka clients. KeyOptions infers both settings from a topic's existing records.

// PartitionBy returns the partition, of n, that one of mapping's partitioners chooses for a key.
func PartitionBy(partitioner string, key []byte, n int32) int32 {
	switch {
	case n <= 1:
		return 0
	case partitioner == "crc32":
		return int32(crc32.ChecksumIEEE(key) % uint32(n))
	case partitioner == "fnv1a":
		h := fnv.New32a()
		_, _ = h.Write(key) // writing to a hash never fails
		p := int32(h.Sum32()) % n
		return max(p, -p)
	}
	return PartitionOf(key, n)
}

// writtenFormat returns the key_format in which SQL writes a table's keys, or "" for the canonical one.
func writtenFormat(rel *catalog.Relation) string {
	switch format := rel.Options[mapping.KeyFormat]; {
	case !rel.Keyed() || rows.RowIDColumn(rel) >= 0:
	case format == "json", format == "binary", format == "string" && len(rel.Key) == 1:
		return format
	}
	return ""
}

// appendKey appends the key that SQL writes for a row. Errors: 0A000 when the format has none for the primary key.
func appendKey(dst []byte, s *row.Schema, format string, r row.Row) ([]byte, error) {
	switch format {
	case "":
		return jsonrow.AppendCanonicalKey(dst, s, r), nil
	case "json":
		return jsonrow.AppendKeyObject(dst, s, r), nil
	}
	t := s.Columns[s.Key[0]].Type
	switch v := jsonrow.Canonical(t, r[s.Key[0]]); {
	case len(s.Key) > 1: // The remaining formats take one column, so this is an error.
	case format == "string" || v.Kind() == row.KindText:
		return row.AppendText(dst, t, v), nil
	case t.OID == row.Int2:
		return binary.BigEndian.AppendUint16(dst, uint16(v.Int())), nil
	case t.OID == row.Int4:
		return binary.BigEndian.AppendUint32(dst, uint32(v.Int())), nil
	case t.OID == row.Int8:
		return binary.BigEndian.AppendUint64(dst, uint64(v.Int())), nil
	case t.OID == row.Numeric:
		if n, err := strconv.ParseInt(v.Text(t.WithoutMod()), 10, 64); err == nil {
			return binary.BigEndian.AppendUint64(dst, uint64(n)), nil
		}
	case t.OID == row.Float4:
		return binary.BigEndian.AppendUint32(dst, math.Float32bits(float32(v.Float()))), nil
	case t.OID == row.Float8:
		return binary.BigEndian.AppendUint64(dst, math.Float64bits(v.Float())), nil
	case t.OID == row.Bool && v.Bool():
		return append(dst, 1), nil
	case t.OID == row.Bool:
		return append(dst, 0), nil
	case t.OID == row.Bytea:
		return append(dst, v.Str()...), nil
	case t.OID == row.UUID:
		id := v.UUID()
		return append(dst, id[:]...), nil
	}
	return nil, errs.SQL(codes.FeatureNotSupported, "Kafka has no binary serializer for this primary key").
		WithHint("key_format = 'binary' writes one column of an integer or floating-point type, boolean, text, bytea or uuid, or a whole numeric.")
}

// checkFit fails if SQL would write a table's rows under other keys, or to other partitions, than its producers.
func checkFit(rel *catalog.Relation) error {
	for _, name := range []string{mapping.KeyFormat, mapping.Partitioner} {
		if value, isUnfit := rel.Unfit[name]; isUnfit && rel.Options[name] == value {
			return errs.SQL(codes.ObjectNotInPrerequisiteState, "cannot write to table %q, because the records of topic %q do not follow its %s", rel.Name, rel.TopicName, name).
				WithDetail("Consumers and compaction would keep a row's earlier record beside the new one.").
				WithHint("Write it with its producers' client. If they have changed to one that fits, set %s with ALTER TABLE.", name)
		}
	}
	return nil
}

// SameKeys reports whether SQL gives a row the same key and partition under two definitions of a table.
func SameKeys(a, b *catalog.Relation) bool {
	format := writtenFormat(a)
	if format != writtenFormat(b) || a.Options[mapping.Partitioner] != b.Options[mapping.Partitioner] || len(a.Key) != len(b.Key) {
		return false
	}
	for n := range a.Key {
		keyHasNames := format == "json" || len(a.Key) > 1
		if keyHasNames && a.Columns[a.Key[n]].Name != b.Columns[b.Key[n]].Name {
			return false
		}
	}
	return true
}

// readsRecordKeys reports whether the current mapping rules read the relation's primary key from the keys of records.
func (c *Codec) readsRecordKeys() bool {
	return c.decoder != nil && c.decoder.keys != nil && c.decoder.keys.Format != "none"
}

// readKey fills the primary key of a row from a record's key, and reports whether it can.
func (c *Codec) readKey(into row.Row, key []byte) bool {
	if key == nil {
		return false
	}
	values, _, err := c.decoder.keyValues(c.decoder.keys, key)
	for n := 0; err == nil && n < len(values); n++ {
		into[c.Relation.Key[n]] = values[n]
	}
	return err == nil
}

// isKeyInFormat reports whether key is exactly what SQL would write for a row in a format.
func (c *Codec) isKeyInFormat(format string, r row.Row, key []byte) bool {
	written, err := appendKey(c.scratchKey[:0], c.schema, format, r)
	c.scratchKey = written
	return err == nil && bytes.Equal(written, key)
}

// mayBeBinary reports whether a key has the size of the table's binary keys, even if its bytes also spell a number.
func (c *Codec) mayBeBinary(key []byte) bool {
	sizes := map[row.OID]int{row.Int2: 2, row.Int4: 4, row.Int8: 8, row.Float4: 4, row.Float8: 8}
	return MaySettleKeys(c.Relation) && len(key) > 0 && len(key) == sizes[c.schema.Columns[c.Relation.Key[0]].Type.OID]
}

// KeyOptions samples a topic's newest records, and returns the values of key_format and partitioner that a table must add so that SQL writes
// keys as those records do. unfit names the options for which no value fits.
func KeyOptions(ctx context.Context, l log.Log, topic log.Topic, rel *catalog.Relation) (options map[string]string, unfit []string, err error) {
	c, err := New(rel, nil, nil)
	if err != nil || !c.readsRecordKeys() {
		return nil, nil, err
	}
	// Each option has three candidate values, of which the first is the table's own. fitting counts the sampled keys that each one explains.
	candidates := map[string][]string{mapping.KeyFormat: {writtenFormat(rel), "json", "binary"}, mapping.Partitioner: {rel.Options[mapping.Partitioner], "crc32", "fnv1a"}}
	keys := 0
	fitting := map[string]*[3]int{mapping.KeyFormat: {}, mapping.Partitioner: {}}
	into := make(row.Row, len(rel.Columns))
	var tally keyTally
	err = sample(ctx, l, topic, func(partition int32, r record.Record) {
		if r.Key == nil {
			return
		}
		keys++
		tally.add(c, &r)
		read := c.readKey(into, r.Key)
		for i := range 3 {
			if read && c.isKeyInFormat(candidates[mapping.KeyFormat][i], into, r.Key) || candidates[mapping.KeyFormat][i] == "binary" && c.mayBeBinary(r.Key) {
				fitting[mapping.KeyFormat][i]++
			}
			if PartitionBy(candidates[mapping.Partitioner][i], r.Key, topic.Partitions) == partition {
				fitting[mapping.Partitioner][i]++
			}
		}
	})
	options = map[string]string{}
	for _, name := range []string{mapping.KeyFormat, mapping.Partitioner} {
		best := 0
		for i, n := range fitting[name] {
			if n > fitting[name][best] && rel.Options[name] == "" {
				best = i
			}
		}
		if fitting[name][best]*10 < keys*9 { // 90 % must fit, so that a few stray records decide nothing
			unfit = append(unfit, name)
		} else if best > 0 {
			options[name] = candidates[name][best]
		}
	}
	// These keys are read rightly only under the raw format, whatever SQL would write for their rows.
	if form := tally.form(); (form == rawKeys || form == plainKeys && tally.doubts > 0) && writesRawKeys(rel) {
		options[mapping.KeyFormat] = rawFormat(rel)
		unfit = slices.DeleteFunc(unfit, func(name string) bool { return name == mapping.KeyFormat })
	}
	return options, unfit, err
}
