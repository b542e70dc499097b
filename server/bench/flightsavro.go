package bench

import (
	"context"
	"encoding/binary"

	"github.com/parquet-go/parquet-go"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/miracledb/miracledb/internal/schema"
)

const flightSchema = `{"type":"record","name":"Flight","fields":[{"name":"date","type":{"type":"long","logicalType":"local-timestamp-micros"}},
{"name":"delay","type":"int"},{"name":"distance","type":"int"},{"name":"origin","type":"string"},{"name":"destination","type":"string"}]}`

// avroFlight writes a flight as a record of the schema with an id.
func avroFlight(id int32) flightEncoder {
	return func(b []byte, r parquet.Row, c flightColumns) []byte {
		b = schema.AppendFrame(b, id)
		for _, i := range []int{c.date, c.delay, c.distance} {
			b = binary.AppendVarint(b, r[i].Int64())
		}
		for _, i := range []int{c.origin, c.destination} {
			b = append(binary.AppendVarint(b, int64(len(r[i].ByteArray()))), r[i].ByteArray()...)
		}
		return b
	}
}

// asAvro repeats the main figure on a new server in dir, with the same flights as Avro.
func (r *flightsRun) asAvro(ctx context.Context, dir string) error {
	server, _, err := startServer(ctx, dir, r.o.Pprof)
	if err != nil {
		return err
	}
	r.server, r.events = server, nil
	registry, err := sr.NewClient(sr.URLs("http://" + server.http + "/registry"))
	if err != nil {
		return err
	}
	registered, err := registry.CreateSchema(ctx, "flights-value", sr.Schema{Schema: flightSchema})
	if err != nil {
		return err
	}
	if r.events, err = readFlights(ctx, r.o.DataFile, r.o.Rows, avroFlight(int32(registered.ID)), r.o.Progress); err != nil {
		return err
	}
	if err := r.defineAs(ctx, "avro"); err != nil {
		return err
	}
	figures, err := r.load(ctx, "views of Avro flights equal DuckDB")
	if err != nil {
		return err
	}
	r.result.Cases = append(r.result.Cases, Case{Name: "as Avro, until views equal", Figures: figures})
	return server.stop()
}
