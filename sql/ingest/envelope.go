package ingest

import (
	"bytes"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// Envelope is what a client's record has beside its row. If a statement writes that row, the Encoder puts it into the same envelope.
type Envelope struct {
	// Record has the timestamp and the headers, and the key, which is used where SQL writes none. Its value is not used.
	Record record.Record
	// Partition is -1 to let the row choose it. The Encoder sets it to the record's partition.
	Partition int32
	// NeedsKey says that a condition of the append names the record's key, so that no other key may be written instead.
	NeedsKey bool
	// Stored is set once the row has a record. That is then record Index of element Batch in the result of Encoder.Finish.
	Stored bool
	Batch  int
	Index  int32
}

// producerHeader is in the first record of a batch that SQL has written for a client which chooses partitions, as a producer does. The
// batch's event times then count for its partition alone.
const producerHeader = "miracledb.own-partition"

// IsForOwnPartition reports whether the batches that a commit has written to a partition begin with producerHeader.
func IsForOwnPartition(batches []byte) bool {
	var it record.Iterator
	for first, err := range record.Batches(batches) {
		return err == nil && it.Reset(first) == nil && it.Next() && hasHeader(it.Record(), producerHeader)
	}
	return false
}

// addEnclosed is addRow for a row with an Envelope.
func (e *Encoder) addEnclosed(timestamp int64, p log.Partition, key, value []byte, headers []record.Header) (index int32, err error) {
	v, s := e.Envelope, e.layout
	e.Envelope, e.marksProducer = nil, s.isTimedByPartition
	if key == nil {
		key = v.Record.Key
	} else if v.NeedsKey && !bytes.Equal(key, v.Record.Key) {
		return 0, errs.SQL(codes.InvalidParameterValue, "a condition names the key %.100q, but %q stores the record under the key %.100q", v.Record.Key, s.rel.Name, key).
			WithHint("Use that key in the record and in the condition.")
	}
	if c := s.metadata.First(mapping.Timestamp); c == nil || c.Default {
		timestamp = v.Record.Timestamp
	}
	if v.Partition >= 0 && s.shardKey < 0 {
		p.Index = v.Partition
	}
	// A replay trusts the server's headers in SQL's records, so a client must not set them.
	fromRow := len(headers)
	for _, h := range v.Record.Headers {
		written := slices.ContainsFunc(headers[:fromRow], func(other record.Header) bool { return bytes.Equal(other.Key, h.Key) })
		if !written && !isInternal(h) && !strings.HasPrefix(string(h.Key), serverHeaders) {
			headers = append(headers, h)
		}
	}
	if index, err = e.addRow(timestamp, p, key, value, headers); err == nil {
		v.Stored, v.Partition, v.Batch, v.Index = true, p.Index, e.writers[p].number, index
	}
	return index, err
}
