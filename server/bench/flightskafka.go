package bench

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
)

// overKafka repeats the main figure on a new server in dir, whose log is an Apache Kafka of one node. The peer is the embedded log.
func (r *flightsRun) overKafka(ctx context.Context, dir string) error {
	if !hasKafka(r.o.KafkaJars) {
		r.result.Notes = append(r.result.Notes, "not run over Apache Kafka: go run ./internal/testenv/install, or name its jars by --kafka-jars")
		return nil
	}
	r.o.Progress("starting Apache Kafka", 0, 0)
	broker, err := startKafka(ctx, r.o.KafkaJars, dir)
	if err != nil {
		return err
	}
	defer broker.close()
	server := &server{dir: filepath.Join(dir, "data"), pprof: r.o.Pprof, kafka: broker.address, external: true}
	if _, err := server.launch(ctx); err != nil {
		return err
	}
	r.server = server
	if err := r.defineAs(ctx, "json"); err != nil {
		return err
	}
	ours, err := r.load(ctx, "views over Apache Kafka equal DuckDB")
	if err != nil {
		return err
	}
	embedded := Figures{Seconds: r.result.Seconds, EventsPerSecond: r.result.EventsPerSecond, CPU: r.result.CPU}
	r.result.Cases = append(r.result.Cases, Case{Name: "over Apache Kafka, until views equal", Figures: ours, Peer: &embedded,
		Ratio: round(ours.EventsPerSecond / embedded.EventsPerSecond)})
	r.result.Notes = append(r.result.Notes, "over Apache Kafka the peer is the embedded log; CPU and memory leave the broker out")
	return server.stop()
}

// load produces all flights, waits until the views equal DuckDB's answers, and notes that under the name of a check.
func (r *flightsRun) load(ctx context.Context, check string) (Figures, error) {
	figures, _, faults, err := r.measureLoad(ctx)
	r.result.checkCase(check, cmp.Or(r.server.program, "this program"), errors.Join(faults...))
	return figures, err
}
