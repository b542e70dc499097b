package ingest

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// The applier computes what a produced record changes through foreign keys, after the log has the record. The topics of the referencing tables
// lack those changes until the leader reports each row in a record with cascadedHeader. Such a record changes no row, because with an external
// log a producer's newer record may overtake it. A consumer and a later declaration read it like any other.

// TakesReports reports whether a table's topic gets records of the rows that a produced record's cascade has changed. The topics of other
// programs do not, and neither do those whose consumers could not read SQL's records.
func TakesReports(table *catalog.Relation) bool {
	format := table.Options["format"]
	return table.Keyed() && !table.OverExternalTopic && (format == "" || format == "json") && checkFit(table) == nil
}

// Report says which version of a row a record with cascadedHeader has.
type Report struct {
	// Key is the row's key in the heap.
	Key  []byte
	hash uint64
}

// IsOf reports whether the record has a stored row. nil stands for a deleted row.
func (r Report) IsOf(stored []byte) bool { return r.hash == xxh3.Hash(stored) }

// ReportRecord returns the row of RawRecords that reports the row at key, in a topic with n partitions. stored is the encoded form of r.
// If stored is nil, the row is deleted, and r only supplies its key.
func ReportRecord(table *catalog.Relation, key, stored []byte, r row.Row, n int32, now time.Time) (row.Row, error) {
	old := r
	if stored == nil {
		r = nil
	}
	e := Encoder{layout: recordLayoutOf(table), partitionCount: n}
	p, recordKey, value, headers, err := e.compose(old, r)
	if err != nil {
		return nil, err
	}
	report := append(binary.BigEndian.AppendUint64(nil, xxh3.Hash(stored)), key...)
	headers = append(headers, record.Header{Key: []byte(cascadedHeader), Value: report})
	return RawRecord(p, now.UnixMilli(), append([]byte{}, recordKey...), value, headers), nil
}

func reportOf(r *record.Record) (_ Report, ok bool) {
	i := slices.IndexFunc(r.Headers, func(h record.Header) bool { return string(h.Key) == cascadedHeader && len(h.Value) >= 8 })
	if i < 0 {
		return Report{}, false
	}
	v := r.Headers[i].Value
	return Report{Key: bytes.Clone(v[8:]), hash: binary.BigEndian.Uint64(v)}, true
}

// isForConsumers reports whether a record that SQL has written changes no row.
func isForConsumers(r *record.Record) bool { return isRetired(r) || hasHeader(*r, cascadedHeader) }
