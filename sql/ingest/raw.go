package ingest

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// RawRecords is a pseudo-relation through which a transaction appends arbitrary Kafka records: an Encoder writes each of its rows (see
// RawRecord) as that record. Like Rejections, whose id it shares, it is in no catalog.
var RawRecords = &catalog.Relation{ID: Rejections.ID, Name: "raw records", Kind: catalog.Rejected, Columns: []catalog.Column{
	{Name: "topic", Type: row.T(row.Bytea)},
	{Name: "partition", Type: row.T(row.Int4)},
	{Name: "key", Type: row.T(row.Bytea)},
	{Name: "value", Type: row.T(row.Bytea)},
	{Name: "headers", Type: row.T(row.Bytea).Array()}, // names and values in turn
	{Name: "timestamp", Type: row.T(row.Int8)},        // Unix milliseconds
}}

// These are the indexes of the columns of RawRecords.
const (
	rawTopic = iota
	rawPartition
	rawKey
	rawValue
	rawHeaders
	rawTimestamp
)

// RawRecord makes a row of RawRecords from copies of its arguments. In a table's topic the record must change no row.
func RawRecord(p log.Partition, timestamp int64, key, value []byte, headers []record.Header) row.Row {
	var list []row.Value
	for _, h := range headers {
		list = append(list, ownBytes(h.Key), ownBytes(h.Value))
	}
	return row.Row{ownBytes(p.Topic[:]), row.NewInt(int64(p.Index)), ownBytes(key), ownBytes(value), row.NewList(list), row.NewInt(timestamp)}
}

// MarkPublished returns the headers of a raw record that a stream must read as it reads a producer's.
func MarkPublished(headers []record.Header) []record.Header {
	return append(slices.Clip(headers), record.Header{Key: []byte(publishedHeader), Value: []byte{}})
}

func isPublished(r *record.Record) bool {
	return slices.ContainsFunc(r.Headers, func(h record.Header) bool { return string(h.Key) == publishedHeader })
}

func ownBytes(b []byte) row.Value {
	if b == nil {
		return row.Null
	}
	return row.Own(row.NewBytes(b))
}

func nullableBytes(v row.Value) []byte {
	if v.IsNull() {
		return nil
	}
	return append([]byte{}, v.Str()...)
}

func (e *Encoder) addRaw(r row.Row) (index int32, err error) {
	e.decoded.Incomplete = true
	var headers []record.Header
	for list := r[rawHeaders].List(); len(list) > 0; list = list[2:] {
		headers = append(headers, record.Header{Key: nullableBytes(list[0]), Value: nullableBytes(list[1])})
	}
	p := log.Partition{Topic: log.TopicID([]byte(r[rawTopic].Str())), Index: int32(r[rawPartition].Int())}
	if len(e.DeletedTopics) > 0 && slices.Contains(e.DeletedTopics, p.Topic.String()) {
		return 0, nil
	}
	return e.addAt(r[rawTimestamp].Int(), p, nullableBytes(r[rawKey]), nullableBytes(r[rawValue]), headers...)
}
