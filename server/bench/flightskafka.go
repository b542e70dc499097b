package bench

import (
	"context"
	"errors"
	"path/filepath"
	"time"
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
	began, cpu := time.Now(), r.server.cpu()
	if _, err := r.produce(ctx); err != nil {
		return Figures{}, err
	}
	equal, faults, err := r.awaitViews(ctx)
	if err != nil {
		return Figures{}, err
	}
	total := equal.Sub(began)
	r.result.check(check, errors.Join(faults...))
	return Figures{Seconds: seconds(total), EventsPerSecond: round(float64(r.events.count) / total.Seconds()), PeakRSS: r.server.memory.peakMiB(),
		CPU: seconds(r.server.cpu() - cpu)}, nil
}
