package ingest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// oneSchema is a registry in which every id is the same schema.
type oneSchema struct {
	writers
	content *schemas.Content
}

func (o oneSchema) Writer(context.Context, int32, log.Position) (*schemas.Content, bool, error) {
	return o.content, true, nil
}

// BenchmarkFlights decodes batches of 1,000 flights under each version of the mapping.
func BenchmarkFlights(b *testing.B) {
	registry := oneSchema{content: &schemas.Content{Type: schema.Avro, Text: `{"type":"record","name":"F","fields":[{"name":"date","type":{"type":"long","logicalType":"local-timestamp-micros"}},
		{"name":"delay","type":"int"},{"name":"distance","type":"int"},{"name":"origin","type":"string"},{"name":"destination","type":"string"}]}`}}
	for _, format := range []string{"json", "avro"} {
		var flights record.Builder
		for i := range int64(1000) {
			value := fmt.Sprintf(`{"date":"2001-01-01 00:%02d:00","delay":%d,"distance":%d,"origin":"LAS","destination":"PHL"}`, i%60, i%90-20, i*3)
			if format == "avro" {
				value = string(schema.AppendFrame(nil, 1)) + longs(978307200e6+i%60*60e6, i%90-20, i*3) + "\x06LAS\x06PHL"
			}
			flights.Add(0, nil, []byte(value))
		}
		batch, err := flights.Build()
		if err != nil {
			b.Fatal(err)
		}
		for version := range catalog.CurrentMapping + 1 {
			b.Run(fmt.Sprintf("%s/mapping=%d", format, version), func(b *testing.B) {
				rel := relation(catalog.Stream, nil, []catalog.Column{{Name: "date", Type: row.T(row.Timestamp)}, {Name: "delay", Type: row.T(row.Int4)},
					{Name: "distance", Type: row.T(row.Int4)}, {Name: "origin", Type: row.T(row.Text)}, {Name: "destination", Type: row.T(row.Text)}})
				rel.Mapping, rel.Options = version, map[string]string{"format": format}
				c, err := ingest.New(rel, nil, registry)
				if err != nil {
					b.Fatal(err)
				}
				rows := row.NewBuilder(nil, rel.RowSchema())
				b.ReportAllocs()
				for b.Loop() {
					if faults, err := c.DecodeColumns(rows, batch, ingest.Place{}); err != nil || len(faults) > 0 {
						b.Fatal(err, faults)
					}
					rows.NewRecord().Release()
				}
			})
		}
	}
}

// BenchmarkStream decodes batches of 4,000 JSON events as the applier does, with the hidden columns of a stream.
func BenchmarkStream(b *testing.B) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, events := range []struct {
		name    string
		columns []catalog.Column
		value   func() string
	}{
		{"flights", columnsOf("date timestamp, delay int4, distance int4, origin text, destination text"), func() string {
			return fmt.Sprintf(`{"date":"2001-01-01 00:%02d:00","delay":%d,"distance":%d,"origin":"LAS","destination":"PHL"}`,
				random.IntN(60), int(random.NormFloat64()*30), random.IntN(2500))
		}},
		{"bids", columnsOf("auction int8, bidder int8, price int8, channel text, url text, date_time timestamp, extra text"), func() string {
			return fmt.Sprintf(`{"auction":%d,"bidder":%d,"price":%d,"channel":"%s","url":"%s","date_time":"2025-01-01 23:59:01.%d","extra":"%s"}`,
				random.IntN(1e5), random.IntN(1e4), random.IntN(100<<random.IntN(20)), strings.Repeat("c", 5+random.IntN(8)),
				strings.Repeat("u", 50+random.IntN(25)), random.IntN(1000), strings.Repeat("e", 55+random.IntN(28)))
		}},
		{"irregular", columnsOf("id int8, price float8, paid bool, note text, placed timestamptz"), func() string {
			note := []string{`,"note":"%s"`, `,"note":"%s"`, `,"note":"%s"`, `,"note":"\"%s\""`, `,"note":"für %s"`, `,"note":null%.0s`, `,"trace":["%s"]`}[random.IntN(7)]
			return fmt.Sprintf(`{"id": %d, "price": %.2f, "paid": %t`+note+`, "placed": "2025-01-01T23:59:01.%03dZ"}`,
				random.Int64N(1e12), random.Float64()*100, random.IntN(2) == 0, strings.Repeat("n", random.IntN(40)), random.IntN(1000))
		}},
		{"nested", columnsOf("id int8, price numeric(10,2), tags text[], address jsonb"), func() string {
			return fmt.Sprintf(`{"id":%d,"price":%.2f,"tags":["gift","express"],"address":{"city":"Lyon","zip":%d}}`, random.IntN(1e6), random.Float64()*100, random.IntN(1e5))
		}},
	} {
		b.Run(events.name, func(b *testing.B) {
			var records record.Builder
			for range 4000 {
				records.Add(0, nil, []byte(events.value()))
			}
			batch, err := records.Build()
			if err != nil {
				b.Fatal(err)
			}
			rel := relation(catalog.Stream, nil, slices.Concat(events.columns, catalog.PlaceColumns))
			rel.Mapping = catalog.CurrentMapping
			c, err := ingest.New(rel, nil, nil)
			if err != nil {
				b.Fatal(err)
			}
			rows := row.NewBuilder(nil, rel.RowSchema())
			for b.Loop() {
				if faults, err := c.DecodeColumns(rows, batch, ingest.Place{}); err != nil || len(faults) > 0 {
					b.Fatal(err, faults)
				}
				rows.Lend().Return()
			}
		})
	}
}

// columnsOf returns the columns of a list such as "a int4, b text".
func columnsOf(list string) (columns []catalog.Column) {
	for column := range strings.SplitSeq(list, ", ") {
		name, typeName, _ := strings.Cut(column, " ")
		typ, _ := row.TypeByName(typeName)
		columns = append(columns, catalog.Column{Name: name, Type: typ})
	}
	return columns
}
