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
}}

// These are the indexes of the columns of Rejections.
const (
	rejectionTopic = iota
	rejectionReason
	rejectionKey
	rejectionValue
)

// Rejection makes a row of Rejections for a record that cannot enter table.
func Rejection(table *catalog.Relation, reason string, key, value []byte) row.Row {
	return row.Row{row.NewBytes(table.Topic[:]), row.NewText(reason), row.NewBytes(key), row.NewBytes(value)}
}

func (e *Encoder) addRejection(r row.Row) (index int32, err error) {
	e.decoded.Incomplete = true
	reason := record.Header{Key: []byte(log.RejectedHeader), Value: []byte(r[rejectionReason].Str())}
	p := log.Partition{Topic: log.TopicID([]byte(r[rejectionTopic].Str()))}
	return e.add(p, []byte(r[rejectionKey].Str()), []byte(r[rejectionValue].Str()), reason)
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
