package bench

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// pipelinePart measures the server beside a flinkPipeline. It runs only when it is named.
const pipelinePart = "pipeline"

// pipelineSource are the options of a Flink table over a topic and a broker's address.
const pipelineSource = `'connector' = 'kafka', 'topic' = '%s', 'properties.bootstrap.servers' = '%s', 'format' = 'json',
	'scan.startup.mode' = 'earliest-offset', 'scan.bounded.mode' = 'latest-offset'`

// flinkPipeline is Flink SQL, with checkpoints, over the JSON events in Apache Kafka. Its results are hashed and not stored.
type flinkPipeline struct {
	kafka *kafka
	flink *flink
	// produced is what the broker took to receive the events. It counts for each query.
	produced elapsed
}

// start starts both programs and produces the events. Close p, also after an error.
func (p *flinkPipeline) start(ctx context.Context, r *nexmarkRun) error {
	jars, err := KafkaJars()
	if err != nil {
		return err
	}
	if p.kafka, err = startKafka(ctx, jars, r.dir); err != nil {
		return err
	}
	for _, prefix := range []string{"warm_", ""} {
		if err := p.produce(ctx, r, prefix); err != nil {
			return err
		}
	}
	// One slot reads each topic's only partition, and needs no exchange. Checkpoints come as often as the server's timer has them.
	p.flink, err = startFlink(ctx, r.o.FlinkJars, r.dir, "-Xmx"+strconv.Itoa(1024+r.o.Events/1000)+"m", "-Dflink.parallelism.default=1",
		"-Dflink.execution.checkpointing.interval=30s", "-Dflink.execution.checkpointing.dir=file://"+filepath.Join(r.dir, "checkpoints"))
	for i := 0; i < len(r.engine.tables) && err == nil; i++ {
		create := strings.Replace(strings.Split(nexmarkSchema, "\n")[i], "append_only", fmt.Sprintf(pipelineSource, r.engine.tables[i].name, p.kafka.address), 1)
		_, _, err = p.flink.run(flinkDialect.translate(create))
	}
	return err
}

func (p *flinkPipeline) produce(ctx context.Context, r *nexmarkRun, prefix string) error {
	client, err := bulkProducer(p.kafka.address)
	if err != nil {
		return err
	}
	defer client.Close()
	var topics []string
	for i, t := range r.engine.tables {
		topics = append(topics, prefix+t.name)
		if _, err := kadm.NewClient(client).CreateTopic(ctx, 1, 1, nil, topics[i]); err != nil {
			return err
		}
	}
	began, cpu := time.Now(), p.brokerCPU()
	err = r.values.produceAll(ctx, client, func(i int) string { return topics[r.tables[i]] })
	p.produced = elapsed{time.Since(began), p.brokerCPU() - cpu}
	return err
}

func (p *flinkPipeline) brokerCPU() time.Duration { return processorTime(p.kafka.cmd.Process.Pid) }

// run is flink.run with the broker's CPU time. Producing could overlap with the query, so its duration is left out.
func (p *flinkPipeline) run(sql string) (elapsed, int64, error) {
	cpu := p.brokerCPU()
	took, rows, err := p.flink.run(sql)
	took.cpu += p.brokerCPU() - cpu + p.produced.cpu
	return took, rows, err
}

func (p *flinkPipeline) close() {
	if p.flink != nil {
		p.flink.close()
	}
	if p.kafka != nil {
		p.kafka.close()
	}
}
