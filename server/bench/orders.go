package bench

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/schema"
)

// This file is the case orders of Views: the same events in each format, flat or nested, clean or irregular.

var (
	orderFormats = []string{"json", "avro", "protobuf"}
	orderShapes  = []string{"flat", "irregular", "nested", "nested-irregular"}
)

// order is one event. The irregular ones have escapes, other scripts, nulls, and in JSON missing and unknown fields and other spacing.
type order struct {
	id, customer, amount int64
	price                float64
	placed               time.Time
	status               string
	// note is "" for NULL.
	note string
	// tags and city are only in nested orders.
	tags []string
	city string
	// quirk is 0 for a clean order.
	quirk int
}

func generateOrder(random *rand.Rand, id int64, shape string) order {
	o := order{id: id, customer: random.Int64N(100_000), amount: random.Int64N(1000), price: float64(random.IntN(100_000)) / 100,
		placed: time.UnixMilli(1_767_225_600_000 + id).UTC(), status: []string{"new", "paid", "shipped", "returned"}[random.IntN(4)],
		note: fmt.Sprintf("leave it at door %d, code %x", random.IntN(500), random.Uint64())}
	if strings.HasPrefix(shape, "nested") {
		o.tags, o.city = []string{"gift", "express", "fragile"}[:1+random.IntN(3)], "city "+strconv.Itoa(random.IntN(300))
	}
	if strings.HasSuffix(shape, "irregular") {
		o.quirk = max(0, random.IntN(15)-8)
	}
	switch o.quirk {
	case 1:
		o.note += "\n\"urgent\""
	case 2:
		o.note += " für Zoë 東京"
	case 3, 4:
		o.note = ""
	}
	return o
}

func (o order) appendJSON(b []byte) []byte {
	layout := `{"id":%d,"customer":%d,"amount":%d,"price":%v,"placed":%q,"status":%q`
	if o.quirk == 5 {
		layout = `{"status": %[6]q, "amount": %[3]d, "customer": %[2]d, "id": %[1]d, "placed": %[5]q, "price": %[4]v`
	}
	b = fmt.Appendf(b, layout, o.id, o.customer, o.amount, o.price, o.placed.Format(time.RFC3339Nano), o.status)
	if o.note != "" {
		b = row.AppendJSONString(append(b, `,"note":`...), o.note)
	} else if o.quirk == 3 {
		b = append(b, `,"note":null`...)
	}
	if o.quirk == 6 {
		b = append(b, `,"trace":{"span":17,"sampled":true}`...)
	}
	if o.tags != nil {
		b = fmt.Appendf(b, `,"tags":["%s"],"address":{"city":%q,"zip":%d}`, strings.Join(o.tags, `","`), o.city, o.customer)
	}
	return append(b, '}')
}

func (o order) appendAvro(b []byte) []byte {
	text := func(b []byte, s string) []byte { return append(binary.AppendVarint(b, int64(len(s))), s...) }
	b = binary.AppendVarint(binary.AppendVarint(binary.AppendVarint(b, o.id), o.customer), o.amount)
	b = text(binary.AppendVarint(binary.LittleEndian.AppendUint64(b, math.Float64bits(o.price)), o.placed.UnixMilli()), o.status)
	if o.note == "" {
		b = append(b, 0)
	} else {
		b = text(append(b, 2), o.note)
	}
	if o.tags == nil {
		return b
	}
	b = binary.AppendVarint(b, int64(len(o.tags)))
	for _, tag := range o.tags {
		b = text(b, tag)
	}
	return binary.AppendVarint(text(append(b, 0), o.city), o.customer)
}

func (o order) appendProtobuf(b []byte) []byte {
	integer := func(b []byte, field protowire.Number, n int64) []byte {
		if n == 0 {
			return b
		}
		return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(n))
	}
	text := func(b []byte, field protowire.Number, s string) []byte {
		if s == "" {
			return b
		}
		return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), s)
	}
	b = append(b, 0) // The message is the first of its schema.
	b = integer(integer(integer(b, 1, o.id), 2, o.customer), 3, o.amount)
	b = protowire.AppendFixed64(protowire.AppendTag(b, 4, protowire.Fixed64Type), math.Float64bits(o.price))
	b = text(b, 5, string(integer(integer(nil, 1, o.placed.Unix()), 2, int64(o.placed.Nanosecond()))))
	b = text(text(b, 6, o.status), 7, o.note)
	if o.tags == nil {
		return b
	}
	for _, tag := range o.tags {
		b = text(b, 8, tag)
	}
	return text(b, 9, string(integer(text(nil, 1, o.city), 2, o.customer)))
}

// orderDefinitions returns the statement that creates the stream, and the schema of its records unless they are JSON.
func orderDefinitions(format, shape string) (create string, written sr.Schema) {
	columns := "id bigint, customer bigint, amount int, price float8, placed timestamptz, status text, note text"
	avro := `{"name":"id","type":"long"},{"name":"customer","type":"long"},{"name":"amount","type":"int"},{"name":"price","type":"double"},
		{"name":"placed","type":{"type":"long","logicalType":"timestamp-millis"}},{"name":"status","type":"string"},{"name":"note","type":["null","string"]}`
	protobuf := "int64 id = 1; int64 customer = 2; int32 amount = 3; double price = 4; google.protobuf.Timestamp placed = 5; string status = 6; optional string note = 7;"
	if strings.HasPrefix(shape, "nested") {
		columns += ", tags text[], address jsonb"
		avro += `,{"name":"tags","type":{"type":"array","items":"string"}},
			{"name":"address","type":{"type":"record","name":"Address","fields":[{"name":"city","type":"string"},{"name":"zip","type":"long"}]}}`
		protobuf += " repeated string tags = 8; Address address = 9; message Address { string city = 1; int64 zip = 2; }"
	}
	return fmt.Sprintf("CREATE TABLE orders (%s) WITH (append_only, format = '%s')", columns, format), map[string]sr.Schema{
		"avro":     {Schema: `{"type":"record","name":"Order","fields":[` + avro + `]}`},
		"protobuf": {Schema: `syntax = "proto3"; import "google/protobuf/timestamp.proto"; message Order { ` + protobuf + " }", Type: sr.TypeProtobuf},
	}[format]
}

// firstSchemaID is the id that a new server gives its first schema.
const firstSchemaID = 1

// generateOrders returns events and the sum of their amounts.
func generateOrders(n int, format, shape string) (orders *events, total int64) {
	orders, random := &events{}, rand.New(rand.NewPCG(1, 1))
	for id := range int64(n) {
		o := generateOrder(random, id, shape)
		total += o.amount
		orders.addValue(func(b []byte) []byte {
			switch format {
			case "avro":
				return o.appendAvro(schema.AppendFrame(b, firstSchemaID))
			case "protobuf":
				return o.appendProtobuf(schema.AppendFrame(b, firstSchemaID))
			}
			return o.appendJSON(b)
		})
	}
	return orders, total
}

// measureOrders adds the case of one format and shape to a result.
func (o ViewsOptions) measureOrders(ctx context.Context, result *Result, format, shape string) error {
	c := viewsCase{fmt.Sprintf("orders, %s, %s", format, shape), []string{"SELECT status, count(*) AS n, sum(amount) AS total FROM orders GROUP BY status"}}
	orders, total := generateOrders(cmp.Or(o.Events, steadyEvents), format, shape)
	create, written := orderDefinitions(format, shape)
	return o.measureCase(ctx, result, c, orders, total, func(s *server, conn *pgx.Conn) (Figures, error) {
		if written.Schema != "" {
			registry, err := sr.NewClient(sr.URLs("http://" + s.http + "/registry"))
			if err == nil {
				_, err = registry.CreateSchema(ctx, "orders-value", written)
			}
			if err != nil {
				return Figures{}, err
			}
		}
		return c.load(ctx, s, conn, create, "orders", orders)
	})
}
