package publish

import (
	"fmt"
	"strconv"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/log"
)

// encoder writes the changes of one shape in one format.
type encoder interface {
	// key appends the key of a row of a shape that has one.
	key(dst []byte, r row.Row) []byte
	// value appends a record's value; nil is a null value. now is in Unix milliseconds.
	value(dst []byte, c *feed.Change, now int64) []byte
}

// jsonEncoder writes records like those in a table's own topic.
type jsonEncoder struct {
	schema *row.Schema
	rows   *jsonrow.Encoder
}

func newJSON(s *row.Schema) *jsonEncoder { return &jsonEncoder{s, jsonrow.NewEncoder(s)} }

func (e *jsonEncoder) key(dst []byte, r row.Row) []byte {
	if first := e.schema.Key[0]; len(e.schema.Key) == 1 && r[first].IsNull() {
		// A view's group can be NULL. Every bare word is the key of some text, and an object is not.
		return jsonrow.AppendKeyObject(dst, e.schema, r)
	}
	return jsonrow.AppendCanonicalKey(dst, e.schema, r)
}

func (e *jsonEncoder) value(dst []byte, c *feed.Change, _ int64) []byte {
	if c.After == nil {
		return nil
	}
	return e.rows.AppendJSON(dst, c.After)
}

// debeziumEncoder writes Debezium's envelope as Kafka Connect's JsonConverter does with schemas.enable=false.
type debeziumEncoder struct {
	*jsonEncoder
	tag    string
	source []byte // the fields of "source" that all changes have
	timeOf func(log.Position) time.Time
	// commit holds the fields of "source" for the changes at position.
	position log.Position
	commit   []byte
}

func newDebezium(publication, database, tag string, shape *feed.Shape, timeOf func(log.Position) time.Time) *debeziumEncoder {
	source := []byte(`,"source":{"connector":"miracledb"`)
	for _, field := range [][2]string{{"name", publication}, {"db", database}, {"schema", shape.Relation.Schema}, {"table", shape.Relation.Name}} {
		source = row.AppendJSONString(append(source, `,"`+field[0]+`":`...), field[1])
	}
	return &debeziumEncoder{jsonEncoder: newJSON(shape.Schema), tag: tag, source: source, timeOf: timeOf}
}

func (e *debeziumEncoder) key(dst []byte, r row.Row) []byte {
	dst = jsonrow.AppendKeyObject(dst, e.schema, r)
	if e.tag == "" {
		return dst
	}
	// Debezium's topic routing adds a field of this name.
	return append(row.AppendJSONString(append(dst[:len(dst)-1], `,"__dbz__physicalTableIdentifier":`...), e.tag), '}')
}

// maxImages bounds the two rows of an update, so that its record is one that the log takes.
const maxImages = int(30 * limit.MiB)

var debeziumOps = map[feed.Op]byte{feed.Snapshot: 'r', feed.Insert: 'c', feed.Update: 'u', feed.Delete: 'd'}

func (e *debeziumEncoder) value(dst []byte, c *feed.Change, now int64) []byte {
	if c.Position != e.position {
		e.position = c.Position
		e.commit = fmt.Appendf(e.commit[:0], `,"ts_ms":%d,"lsn":%d,"position":"%v"`, e.timeOf(c.Position).UnixMilli(), c.Position.Sequence, c.Position)
	}
	start := len(dst)
	dst = e.row(append(dst, `{"before":`...), c.Before)
	dst = e.row(append(dst, `,"after":`...), c.After)
	if c.Op == feed.Update && len(dst)-start > maxImages {
		dst = e.row(append(dst[:start], `{"before":null,"after":`...), c.After)
	}
	dst = append(append(dst, e.source...), e.commit...)
	dst = strconv.AppendBool(append(dst, `,"snapshot":"`...), c.Op == feed.Snapshot)
	dst = append(append(dst, `"},"op":"`...), debeziumOps[c.Op])
	return append(strconv.AppendInt(append(dst, `","ts_ms":`...), now, 10), '}')
}

func (e *debeziumEncoder) row(dst []byte, r row.Row) []byte {
	if r == nil {
		return append(dst, "null"...)
	}
	return e.rows.AppendJSON(dst, r)
}
