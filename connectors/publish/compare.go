package publish

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log/record"
)

// This file compares the records of a topic with the rows of a relation, group by group. How a consumer finds a row decides the groups:
//
//   - By its key. The last record of a key is its row. If a key may have several events, its rows are its records since its last tombstone.
//   - By all its values, if it has no key, or if its key may repeat and it is in Debezium's format or cannot be deleted. Such rows are counted.

// fact is one entry of the sort: a record of the topic, or a row of the relation. Sorted by their encoding, the facts of a group are
// together: first its records by partition and offset, and then its rows by number.
type fact struct {
	key []byte
	// isCounted says that the group has the digest too, and that order and at are zero in a record.
	isCounted, isRow bool
	partition        int32
	// order is a record's offset or a row's number.
	order uint64
	// at is the sequence of a record's Position.
	at uint64
	// digest is zero for a delete.
	digest digest
	// image is the image of a record in Debezium's format. Of a row it has only the schema's digest.
	image []byte
}

func flag(is bool) byte {
	if is {
		return 1
	}
	return 0
}

func (f *fact) append(dst []byte) []byte {
	dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(f.key))), f.key...)
	dst = append(dst, flag(f.key != nil), flag(f.isCounted))
	if f.isCounted {
		dst = append(dst, f.digest[:]...)
	}
	dst = binary.BigEndian.AppendUint32(append(dst, flag(f.isRow)), uint32(f.partition))
	dst = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, f.order), f.at)
	return append(append(dst, f.digest[:]...), f.image...)
}

// parseFact returns a fact that borrows from its encoding, and the beginning of the encoding that its group shares.
func parseFact(entry []byte) (f fact, group []byte) {
	end := 4 + int(binary.BigEndian.Uint32(entry))
	if entry[end] == 1 {
		f.key = entry[4:end]
	}
	f.isCounted = entry[end+1] == 1
	end += 2 + int(flag(f.isCounted))*len(f.digest)
	rest := entry[end:]
	f.isRow, f.partition = rest[0] == 1, int32(binary.BigEndian.Uint32(rest[1:]))
	f.order, f.at = binary.BigEndian.Uint64(rest[5:]), binary.BigEndian.Uint64(rest[13:])
	f.digest, f.image = digest(rest[21:]), rest[21+len(f.digest):]
	return f, entry[:end]
}

func (r *reconciliation) add(f fact, weight int64) error {
	r.entry = f.append(r.entry[:0])
	return r.sorted.Add(r.entry, weight)
}

func (r *reconciliation) isCounted(key []byte) bool {
	return key == nil || (r.reader.isDebezium || !r.wanted[feed.Delete]) && !r.records.HasUniqueKey()
}

// addRow takes in the record that a copy would write for a row.
func (r *reconciliation) addRow(number uint64, partition int32, key, value []byte) error {
	f := fact{key: key, isCounted: r.isCounted(key), isRow: true, partition: partition, order: number}
	if e, ok := r.reader.parse(value); ok {
		schema := digestOf(0, e.schema)
		value, f.image = image{e.schema, e.after}.encode(), schema[:]
	}
	if value != nil {
		f.digest = digestOf(partition, value)
	}
	return r.add(f, 1)
}

// addRecord takes in a record of the topic, unless it is a producer's or of another relation.
func (r *reconciliation) addRecord(partition int32, one record.Record) error {
	i := slices.IndexFunc(one.Headers, func(h record.Header) bool { return string(h.Key) == positionHeader })
	// A webhook has got only its own records, and its owner may not be allowed to read the others.
	if i < 0 || r.publication.Endpoint != "" && !isForWebhook(one, r.publication) {
		return nil
	}
	e, isEnvelope := r.reader.parse(one.Value)
	if one.Value != nil && !r.reader.isOwn(one.Key, e) {
		return nil
	}
	f := fact{key: one.Key, isCounted: r.isCounted(one.Key), partition: partition}
	with := func(row []byte) fact {
		f := f
		if isEnvelope && row != nil {
			f.image = image{e.schema, row}.encode()
			row = f.image
		}
		if row != nil {
			f.digest = digestOf(partition, row)
		}
		return f
	}
	if !isEnvelope {
		e.after = one.Value
	}
	if !f.isCounted {
		at, _ := delta.ParsePosition(string(one.Headers[i].Value)) // It only orders the partitions of a key that has moved.
		f.order, f.at = uint64(one.Offset), at.Sequence
		return r.add(with(e.after), 1)
	}
	if e.before != nil {
		if err := r.add(with(e.before), -1); err != nil {
			return err
		}
	}
	if e.after == nil {
		return nil
	}
	return r.add(with(e.after), 1)
}

// held is what a consumer has of one group.
type held struct {
	last fact
	// count and digest describe the list of its rows.
	count  int64
	digest digest
}

// group is the comparison of one group.
type group struct {
	name []byte
	// held is the topic's rows. inPartition has those of the partition that is being read.
	held, inPartition held
	// rows counts the relation's rows. numbers and digest describe the first of them, up to as many as are held.
	rows    int64
	numbers roaring64.Bitmap
	digest  digest
	first   fact
}

func (f fact) clone() fact {
	f.key, f.image = bytes.Clone(f.key), bytes.Clone(f.image)
	return f
}

func (g *group) addRecord(f fact, weight int64, isUnique bool) {
	if f.partition != g.inPartition.last.partition {
		g.endPartition()
	}
	h := &g.inPartition
	if isUnique && !f.isCounted || f.digest == (digest{}) {
		*h = held{}
	}
	h.last = f.clone()
	if f.digest != (digest{}) {
		h.count, h.digest = h.count+max(weight, 0), h.digest.chain(f.digest) // Retention can leave a delete without its insert.
	}
}

// endPartition keeps the newer of two partitions' rows. A key that moves is deleted and inserted at one Position.
func (g *group) endPartition() {
	if h := g.inPartition; h.last.at > g.held.last.at || h.last.at == g.held.last.at && h.count > 0 {
		g.held = h
	}
	g.inPartition = held{}
}

func (g *group) addRow(f fact) {
	g.endPartition()
	if g.rows == 0 {
		g.first = f.clone()
	}
	g.rows++
	if g.rows <= g.held.count {
		g.numbers.Add(f.order)
		g.digest = g.digest.chain(f.digest)
	}
}

// compare writes the deletes, and finds the rows that need not be sent.
func (r *reconciliation) compare(ctx context.Context) error {
	g, isUnique := &group{}, r.records.HasUniqueKey()
	if err := r.sorted.Each(func(entry []byte, weight int64) error {
		f, name := parseFact(entry)
		if !bytes.Equal(name, g.name) {
			if err := r.settle(ctx, g); err != nil {
				return err
			}
			*g = group{name: append(g.name[:0], name...)}
		}
		if f.isRow {
			g.addRow(f)
		} else {
			g.addRecord(f, weight, isUnique)
		}
		return nil
	}); err != nil {
		return err
	}
	return r.settle(ctx, g)
}

// settle ends the comparison of a group.
func (r *reconciliation) settle(ctx context.Context, g *group) error {
	g.endPartition()
	old := g.held.last
	if old.isCounted || g.digest == g.held.digest {
		for numbers := g.numbers.Iterator(); numbers.HasNext(); {
			r.kept.Add(numbers.Next())
		}
		for surplus := g.held.count - g.rows; surplus > 0; surplus-- {
			if err := r.remove(ctx, old.partition, old.key, old.image); err != nil {
				return err
			}
		}
		return ctx.Err()
	}
	isReplaced := g.rows > 0 && r.records.HasUniqueKey() && g.first.partition == old.partition && r.wanted[feed.Update]
	switch {
	case !isReplaced:
	case len(old.image) == 0:
		return nil
	case digest(g.first.image) == digestOf(0, parseImage(old.image).schema): // One record has one schema for both rows.
		return r.update(g.first.order, old.image)
	}
	return r.remove(ctx, old.partition, old.key, old.image)
}
