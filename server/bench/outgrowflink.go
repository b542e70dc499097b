package bench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/miracledb/miracledb/internal/limit"
)

// flinkCase is the view "groups" in Flink with RocksDB, over Apache Kafka. It runs only when it is named.
const flinkCase = "flink"

// runFlink returns the CPU time of Flink and its broker, and the peak memory of Flink. RocksDB gets the budget of our whole server.
func (o OutgrowOptions) runFlink(ctx context.Context) (f Figures, _ error) {
	budget, err := limit.ParseBytes(o.Memory)
	if err != nil {
		return f, err
	}
	dir, err := os.MkdirTemp("", "miracledb-bench-")
	if err != nil {
		return f, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	var p flinkPipeline
	defer p.close()
	if err := o.fillKafka(ctx, &p, dir); err != nil {
		return f, err
	}
	p.flink, err = startFlink(ctx, "", dir, "-Xmx512m", "-Dflink.parallelism.default=1", "-Dflink.state.backend.type=rocksdb",
		"-Dflink.state.backend.rocksdb.use-bloom-filter=true", fmt.Sprint("-Dflink.taskmanager.memory.managed.size=", int64(budget)),
		"-Dflink.execution.checkpointing.incremental=true", "-Dflink.execution.checkpointing.interval=30s",
		"-Dflink.execution.checkpointing.dir=file://"+filepath.Join(dir, "checkpoints"))
	if err != nil {
		return f, err
	}
	memory := sampleMemory(p.flink.cmd.Process.Pid, nil)
	defer memory.stop()
	if _, _, err := p.flink.run("create table e (k string, n int) with (" + fmt.Sprintf(pipelineSource, "e", p.kafka.address) + ")"); err != nil {
		return f, err
	}
	took, rows, err := p.run(openKeysViews[0].query)
	if want := int64(o.Keys / returningShare); err == nil && rows != want {
		err = fmt.Errorf("%d rows, want %d", rows, want)
	}
	return Figures{CPU: seconds(took.cpu), PeakRSS: memory.peakAnonymousMiB()}, err
}

// fillKafka starts the broker of a pipeline, and produces the events.
func (o OutgrowOptions) fillKafka(ctx context.Context, p *flinkPipeline, dir string) error {
	jars, err := KafkaJars()
	if err != nil {
		return err
	}
	if p.kafka, err = startKafka(ctx, jars, dir); err != nil {
		return err
	}
	client, err := bulkProducer(p.kafka.address)
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(ctx, 1, 1, nil, "e"); err != nil {
		return err
	}
	cpu, day := p.brokerCPU(), lastWeek()
	if err := o.produce(ctx, p.kafka.address, 1, day); err != nil {
		return err
	}
	err = o.produce(ctx, p.kafka.address, returningShare, day.Add(time.Hour))
	p.produced.cpu = p.brokerCPU() - cpu
	return err
}
