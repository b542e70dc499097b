package ingest

import (
	"bytes"
	"math/bits"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log/record"
)

// This file reads the values of a batch ahead, a mapping.Block at a time. The records are then decoded one by one as ever, except that
// decodeValue finds the value of an accepted record in the block. For a plain stream, consecutive accepted records go straight from the block
// into the columns.

// minBlockRecords is the fewest records for which a batch is read in blocks. A block has a fixed cost for each column.
const minBlockRecords = 4

// maxBlockHeaders ends a block early, because it keeps a copy of its records' lists of headers.
const maxBlockHeaders = 4096

// visitor is called with a record and its index in the batches.
type visitor func(index int32, r *record.Record) error

// blockReader holds the records of one block.
type blockReader struct {
	values *mapping.Block
	// records has size entries in use, whose headers are in headers. marked is the set of those with a header of the server's.
	records [mapping.BlockRecords]record.Record
	size    int
	headers []record.Header
	marked  uint64
	// frame precedes the payload of the last record that had a schema, and writer is that schema.
	frame  []byte
	writer *mapping.Writer
	// current is the index of the record that is being visited if the block has accepted it, and otherwise -1.
	current int
}

// each calls visit with the records of whole batches. If columns is not nil, each may instead append the row of a record to it, provided that
// the record's value and place alone make a valid row.
func (c *Codec) each(batches []byte, at Place, columns *row.Builder, visit visitor) error {
	c.begin(at)
	checked := func(index int32, r *record.Record) error {
		err, broken := visit(index, r), c.takeRegistryErr()
		if err != nil {
			return err
		}
		return broken
	}
	next := int32(0)
	for batch, err := range record.Batches(batches) {
		switch m := c.decoder; {
		case err != nil:
		case m != nil && batch.Count >= minBlockRecords && m.prepareBlock():
			err = m.eachInBlocks(batch.Bytes, &next, at, columns, checked)
		default:
			err = c.it.EachInPlace(batch.Bytes, func(_ int32, r *record.Record) error {
				next++
				return checked(next-1, r)
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// prepareBlock reports whether the relation's values can be read in blocks.
func (m *mappingDecoder) prepareBlock() bool {
	if m.block == nil && m.decodeLine == nil {
		if values := m.values.NewBlock(); values != nil {
			m.block = &blockReader{values: values, current: -1}
		}
	}
	return m.block != nil
}

// eachInBlocks is each for one batch. next is the index of its first record, and is advanced.
func (m *mappingDecoder) eachInBlocks(batch []byte, next *int32, at Place, columns *row.Builder, visit visitor) error {
	b := m.block
	defer b.release()
	flush := func() error {
		err := m.visitBlock(*next, at, columns, visit)
		*next += int32(b.size)
		b.reset()
		return err
	}
	err := m.it.EachInPlace(batch, func(_ int32, r *record.Record) error {
		if !b.values.HasRoom(len(r.Value)) || len(b.headers) > maxBlockHeaders {
			if err := flush(); err != nil {
				return err
			}
		}
		b.add(r)
		if w, payload, ok := m.findPayload(r.Value); ok {
			b.values.Add(w, payload)
		} else {
			b.values.AddDeclined()
		}
		return nil
	})
	if err != nil {
		return err
	}
	return flush()
}

func (b *blockReader) add(r *record.Record) {
	// The iterator has just stored these fields. Copying the record as a whole would load them in wider pieces, which stalls the processor.
	own := &b.records[b.size]
	own.Offset, own.Timestamp, own.Key, own.Value, own.Headers = r.Offset, r.Timestamp, r.Key, r.Value, nil
	if len(r.Headers) > 0 {
		b.headers = append(b.headers, r.Headers...)
		own.Headers = slices.Clip(b.headers[len(b.headers)-len(r.Headers):])
		if slices.ContainsFunc(r.Headers, func(h record.Header) bool { return bytes.HasPrefix(h.Key, []byte(serverHeaders)) }) {
			b.marked |= 1 << b.size
		}
	}
	b.size++
}

func (b *blockReader) reset() {
	b.values.Reset()
	b.size, b.headers, b.marked, b.current = 0, b.headers[:0], 0, -1
}

// release ends a batch. The next may take effect at another Position, where its frames name other schemas.
func (b *blockReader) release() {
	b.reset()
	b.values.Release()
	clear(b.records[:])
	b.frame, b.writer, b.headers = nil, nil, nil
}

// findPayload returns what decodeValue reads of a value, and its schema, which is nil for JSON. ok is false if that is left to decodeValue.
func (m *mappingDecoder) findPayload(value []byte) (w *mapping.Writer, payload []byte, ok bool) {
	b := m.block
	if m.format == "" {
		if _, payload, framed := schema.Frame(value); framed {
			return nil, payload, true
		}
		return nil, value, true
	}
	if b.writer != nil && bytes.HasPrefix(value, b.frame) {
		return b.writer, value[len(b.frame):], true
	}
	if !isFramed(value) {
		return nil, nil, false
	}
	w, payload, err := m.valueSchemas.find(value, m.format)
	if err != nil {
		m.valueSchemas.registryErr = nil // decodeValue tries again, unless the record is rejected for another reason.
		return nil, nil, false
	}
	b.frame, b.writer = value[:len(value)-len(payload)], w
	return w, payload, true
}

// visitBlock decodes the block's values, and passes its records on in their order. first is the index of its first record.
func (m *mappingDecoder) visitBlock(first int32, at Place, columns *row.Builder, visit visitor) error {
	b := m.block
	accepted, whole := b.values.Decode(), uint64(0)
	if columns != nil && accepted != 0 {
		whole = m.completeColumns(accepted&^b.marked, at)
	}
	for i := 0; i < b.size; {
		if n := bits.TrailingZeros64(^(whole >> i)); n > 0 {
			columns.AppendVectors(b.values.Columns, i, i+n)
			i += n
			continue
		}
		b.current = -1
		if accepted>>i&1 != 0 {
			b.current = i
		}
		if err := visit(first+int32(i), &b.records[i]); err != nil {
			return err
		}
		i++
	}
	return nil
}

// completeColumns fills in the defaults and the hidden columns of some accepted records, and returns those that then have valid rows.
func (m *mappingDecoder) completeColumns(records uint64, at Place) uint64 {
	b := m.block
	b.values.FillDefaults(records)
	for _, i := range m.notNull {
		records &^= b.values.Columns[i].Nulls
	}
	m.system.fillVectors(b.values.Columns, b.records[:b.size], at)
	return records
}
