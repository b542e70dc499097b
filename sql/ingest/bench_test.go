package ingest_test

import (
	"context"
	"fmt"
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
		for version := range catalog.LocaleSemantics + 1 {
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
