package ingest

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// Rejections is a pseudo-relation through which a transaction adds rows to t__rejected (see Rejection). It is in no catalog. An Encoder
// writes each of its rows as a record of the table's topic with log.RejectedHeader, which the applier puts into t__rejected, so the
// rejection commits with the transaction.
var Rejections = &catalog.Relation{ID: 1, Name: "rejections", Kind: catalog.Rejected, Columns: []catalog.Column{
	{Name: "topic", Type: row.T(row.Bytea)},
	{Name: "reason", Type: row.T(row.Text)},
	{Name: "key", Type: row.T(row.Bytea)},
	{Name: "value", Type: row.T(row.Bytea)},
	{Name: "partition", Type: row.T(row.Int4)},
	{Name: "revision", Type: row.T(row.Int8)}, // NULL unless it is an event
}}

// These are the indexes of the columns of Rejections.
const (
	rejectionTopic = iota
	rejectionReason
	rejectionKey
	rejectionValue
	rejectionPartition
	rejectionRevision
)

// Rejection makes a row of Rejections for a record that cannot enter table.
func Rejection(table *catalog.Relation, reason string, key, value []byte) row.Row {
	return row.Row{row.NewBytes(table.Topic[:]), row.NewText(reason), row.NewBytes(key), row.NewBytes(value), row.NewInt(0), row.Null}
}

// RejectedEvent makes a row of Rejections for an event whose Receipt is Rejected, because it reuses an id with other content. It does for
// an event from SQL what Stamp does for a produced event. The stream's topic has n partitions.
func RejectedEvent(stream *catalog.Relation, event row.Row, receipt Receipt, n int32) (row.Row, error) {
	s := recordLayoutOf(stream)
	key, err := s.metadata.AppendKey(nil, event)
	if err != nil {
		return nil, err
	}
	r := Rejection(stream, reusedIDReason(receipt), key, s.json.AppendJSON(nil, event))
	r[rejectionPartition] = row.NewInt(int64(PartitionBy(s.partitioner, s.metadata.partitioningKey(stream, event, key), n)))
	r[rejectionRevision] = row.NewInt(receipt.Revision)
	return r, nil
}

func (e *Encoder) addRejection(r row.Row) (index int32, err error) {
	e.decoded.Incomplete = true
	headers := withRejection(nil, r[rejectionReason].Str())
	if !r[rejectionRevision].IsNull() {
		headers = withRevision(headers, r[rejectionRevision].Int())
	}
	p := log.Partition{Topic: log.TopicID([]byte(r[rejectionTopic].Str())), Index: int32(r[rejectionPartition].Int())}
	return e.add(p, []byte(r[rejectionKey].Str()), []byte(r[rejectionValue].Str()), headers...)
}

func withRejection(headers []record.Header, reason string) []record.Header {
	return append(headers, record.Header{Key: []byte(log.RejectedHeader), Value: []byte(reason)})
}

// rejectedByWriter returns the reason in a record's log.RejectedHeader, or "" if it has none.
func rejectedByWriter(r record.Record) string {
	for _, h := range r.Headers {
		if string(h.Key) == log.RejectedHeader {
			return Readable(h.Value).Str()
		}
	}
	return ""
}
