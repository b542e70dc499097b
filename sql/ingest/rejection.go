package ingest

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// Rejections is the relation that a transaction appends the rows of Rejection to. It is in no catalog: an Encoder writes each of its
// rows as a record of the table's topic, which decodes as a Fault and so reaches t__rejected with the transaction's other rows.
var Rejections = &catalog.Relation{ID: 1, Name: "rejections", Kind: catalog.Rejected, Columns: []catalog.Column{
	{Name: "topic", Type: row.T(row.Bytea)},
	{Name: "reason", Type: row.T(row.Text)},
	{Name: "key", Type: row.T(row.Bytea)},
	{Name: "value", Type: row.T(row.Bytea)},
}}

// Rejection makes a row of Rejections for a record that cannot enter table.
func Rejection(table *catalog.Relation, reason string, key, value []byte) row.Row {
	return row.Row{row.NewBytes(table.Topic[:]), row.NewText(reason), row.NewBytes(key), row.NewBytes(value)}
}

func (e *Encoder) rejection(r row.Row) (index int32, err error) {
	e.decoded.Incomplete = true
	return e.add(log.Partition{Topic: log.TopicID([]byte(r[0].Str()))}, []byte(r[2].Str()), []byte(r[3].Str()),
		record.Header{Key: []byte(log.RejectedHeader), Value: []byte(r[1].Str())})
}

// rejectedByWriter gives the reason in a record's log.RejectedHeader; "" when there is none.
func rejectedByWriter(r record.Record) string {
	for _, h := range r.Headers {
		if string(h.Key) == log.RejectedHeader {
			return Readable(h.Value).Str()
		}
	}
	return ""
}
