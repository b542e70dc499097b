package publish

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/log"
)

// encoder writes the changes of one published relation in one format. Its errors concern only the row: see rowFault.
type encoder interface {
	// key appends the record key for a row of the target's keySchema. That schema must have key columns.
	key(dst []byte, r row.Row) ([]byte, error)
	// value appends a record's value for rows of the target's valueSchema; nil is a null value. now is in Unix milliseconds.
	value(dst []byte, c *feed.Change, now int64) ([]byte, error)
}

// jsonEncoder writes records like those in a table's own topic.
type jsonEncoder struct {
	schema *row.Schema
	rows   *jsonrow.Encoder
}

func newJSON(keys, values *row.Schema) *jsonEncoder {
	return &jsonEncoder{keys, jsonrow.NewEncoder(values)}
}

func (e *jsonEncoder) key(dst []byte, r row.Row) ([]byte, error) {
	return jsonrow.AppendRecordKey(dst, e.schema, r), nil
}

func (e *jsonEncoder) value(dst []byte, c *feed.Change, _ int64) ([]byte, error) {
	if c.After == nil {
		return nil, nil
	}
	return e.rows.AppendJSON(dst, c.After), nil
}

// debeziumEncoder writes Debezium's envelope as Kafka Connect's JsonConverter does.
type debeziumEncoder struct {
	*jsonEncoder
	// typed and typedKey write rows in Debezium's types. They are nil when values are written as in the format json.
	typed, typedKey *connectRows
	// keySchema and valueSchema precede the payload. They are empty with schemas.enable=false.
	keySchema, valueSchema string
	// former writes the old row of an update. It is this encoder itself, except during the rewrite of a table.
	former *debeziumEncoder
	// replaced is the JSON of a row that the topic has, or nil. It makes the next record an update of that row.
	replaced []byte
	tag      string
	source   []byte // the fields of "source" that all changes have
	timeOf   func(log.Position) time.Time
	// commit holds the fields of "source" for the changes at position.
	position log.Position
	commit   []byte
}

// tagField is what Debezium's topic routing adds to a key.
const tagField = "__dbz__physicalTableIdentifier"

func newDebezium(t *target, database, topic string) *debeziumEncoder {
	pub, m, shape := t.publication, t.records.Member, t.shape
	source := []byte(`,"source":{"connector":"miracledb"`)
	for _, field := range [][2]string{{"name", pub.Name}, {"db", database}, {"schema", shape.Relation.Schema}, {"table", shape.Relation.Name}} {
		source = row.AppendJSONString(append(source, `,"`+field[0]+`":`...), field[1])
	}
	e := &debeziumEncoder{jsonEncoder: newJSON(t.keySchema, t.valueSchema), tag: m.Tag, source: source, timeOf: t.timeOf}
	e.former = e
	if pub.Option("types") == "debezium" {
		e.typed, e.typedKey = newConnectRows(t.valueSchema, pub.Option("decimals")), newConnectRows(t.keySchema, pub.Option("decimals"))
	}
	if pub.Is("schemas") {
		e.keySchema, e.valueSchema = e.typedKey.keySchema(topic, m.Tag != ""), e.typed.valueSchema(topic)
	}
	return e
}

func (e *debeziumEncoder) key(dst []byte, r row.Row) ([]byte, error) {
	dst = append(dst, e.keySchema...)
	if e.typed == nil {
		dst = jsonrow.AppendRecordKeyObject(dst, e.schema, r)
	} else {
		r = slices.Clone(r)
		for _, i := range e.schema.Key {
			r[i] = jsonrow.Canonical(e.schema.Columns[i].Type, r[i])
		}
		dst = e.typedKey.key(dst, r)
	}
	if e.tag != "" {
		dst = append(row.AppendJSONString(append(dst[:len(dst)-1], `,"`+tagField+`":`...), e.tag), '}')
	}
	return e.end(dst), nil
}

// end closes the object of schema and payload.
func (e *debeziumEncoder) end(dst []byte) []byte {
	if e.valueSchema == "" {
		return dst
	}
	return append(dst, '}')
}

// maxImages bounds the bytes of the old and the new row of an update. Beyond it the old row is left out, so that the log accepts the record.
const maxImages = int(30 * limit.MiB)

var debeziumOps = map[feed.Op]byte{feed.Snapshot: 'r', feed.Insert: 'c', feed.Update: 'u', feed.Delete: 'd'}

func (e *debeziumEncoder) value(dst []byte, c *feed.Change, now int64) ([]byte, error) {
	dst = append(dst, e.valueSchema...)
	start, op := len(dst), c.Op
	dst = append(dst, `{"before":`...)
	if e.replaced != nil {
		dst, op = append(dst, e.replaced...), feed.Update
	} else {
		dst = e.former.row(dst, c.Before)
	}
	dst = e.row(append(dst, `,"after":`...), c.After)
	if op == feed.Update && len(dst)-start > maxImages {
		dst = e.row(append(dst[:start], `{"before":null,"after":`...), c.After)
	}
	return e.end(e.endPayload(dst, op, c.Position, now)), nil
}

// retraction appends the value of the delete of a row that the topic has, with the schema under which it was sent.
func (e *debeziumEncoder) retraction(dst []byte, old image, at log.Position, now int64) []byte {
	if len(old.schema) > 0 {
		dst = fmt.Appendf(dst, `{"schema":%s,"payload":`, old.schema)
	}
	dst = e.endPayload(fmt.Appendf(dst, `{"before":%s,"after":null`, old.row), feed.Delete, at, now)
	if len(old.schema) > 0 {
		dst = append(dst, '}')
	}
	return dst
}

// endPayload appends what follows the rows of an envelope.
func (e *debeziumEncoder) endPayload(dst []byte, op feed.Op, at log.Position, now int64) []byte {
	if at != e.position {
		e.position = at
		e.commit = fmt.Appendf(e.commit[:0], `,"ts_ms":%d,"lsn":%d,"position":"%v"`, e.timeOf(at).UnixMilli(), at.Sequence, at)
	}
	dst = append(append(dst, e.source...), e.commit...)
	dst = strconv.AppendBool(append(dst, `,"snapshot":"`...), op == feed.Snapshot)
	dst = append(append(dst, `"},"op":"`...), debeziumOps[op])
	return append(strconv.AppendInt(append(dst, `","ts_ms":`...), now, 10), '}')
}

func (e *debeziumEncoder) row(dst []byte, r row.Row) []byte {
	if r == nil {
		return append(dst, "null"...)
	}
	if e.typed != nil {
		return e.typed.object(dst, r, e.typed.all)
	}
	return e.rows.AppendJSON(dst, r)
}
