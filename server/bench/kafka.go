package bench

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
)

// kafkaVersion is the version of Apache Kafka that is the log's peer.
const kafkaVersion = "4.4.0"

// kafka is a broker of Apache Kafka, also a KRaft controller, in a process and a directory of its own, with the settings of
// its own start script: 1 GiB of heap, G1, and no fsync by default.
type kafka struct {
	jars, dir, address string
	cmd                *exec.Cmd
	output             tail
	memory             *memory
}

// KafkaJars is the class path of Apache Kafka where this project's tests install it.
func KafkaJars() (string, error) {
	cache, err := os.UserCacheDir()
	return filepath.Join(cache, "miracledb-test", "kafka-"+kafkaVersion, "lib", "*"), err
}

// hasKafka reports whether a class path has Apache Kafka's broker.
func hasKafka(jars string) bool {
	found, _ := filepath.Glob(filepath.Join(filepath.Dir(jars), "kafka_*.jar")) // the pattern is valid
	return jars != "" && len(found) > 0
}

// startKafka starts a single broker. Close it.
func startKafka(ctx context.Context, jars, dir string) (*kafka, error) {
	// It is stopped for minutes while the other side is measured.
	brokers, err := startKafkaCluster(ctx, jars, dir, 1, "broker.session.timeout.ms=3600000")
	if err != nil {
		return nil, err
	}
	return brokers[0], nil
}

// needKafka fails unless a class path has Apache Kafka's broker.
func needKafka(jars string) error {
	if hasKafka(jars) {
		return nil
	}
	return errs.New(errs.Unavailable, "Apache Kafka %s, the peer, is not in %s", kafkaVersion, jars).
		WithHint("go run ./internal/testenv/install, or name its jars by --kafka-jars 'DIR/*'.")
}

// startKafkaCluster formats n directories below dir, and starts a broker on each. Their ids count from 1. Close each.
func startKafkaCluster(ctx context.Context, jars, dir string, n int, setting string) (_ []*kafka, err error) {
	if err := needKafka(jars); err != nil {
		return nil, err
	}
	addresses, err := freeAddresses(2 * n)
	if err != nil {
		return nil, err
	}
	brokers, voters := make([]*kafka, n), make([]string, n)
	for i := range n {
		brokers[i] = &kafka{jars: jars, dir: filepath.Join(dir, fmt.Sprint("kafka", i+1)), address: addresses[i]}
		voters[i] = fmt.Sprintf("%d@%s", i+1, addresses[n+i])
	}
	g, starting := errgroup.WithContext(ctx) // none answers before a majority runs
	for i, k := range brokers {
		g.Go(func() error {
			properties := fmt.Sprintf(kafkaProperties, addresses[n+i], k.address, filepath.Join(k.dir, "data"), i+1, strings.Join(voters, ",")) + setting
			if err := k.format(starting, properties); err != nil {
				return err
			}
			return k.start(starting)
		})
	}
	if err := g.Wait(); err != nil {
		for _, k := range brokers {
			k.close()
		}
		return nil, err
	}
	return brokers, nil
}

func (k *kafka) properties() string { return filepath.Join(k.dir, "server.properties") }

func (k *kafka) format(ctx context.Context, properties string) error {
	if err := os.MkdirAll(k.dir, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(k.properties(), []byte(properties), 0o644); err != nil {
		return err
	}
	format := exec.CommandContext(ctx, "java", "-cp", k.jars, "kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qk", "-c", k.properties())
	if out, err := format.CombinedOutput(); err != nil {
		return errs.New(errs.Unavailable, "formatting Kafka's directory: %w %s", err, out)
	}
	return nil
}

// start runs the broker on its directory, and waits until it answers.
func (k *kafka) start(ctx context.Context) error {
	cmd := exec.Command("java", "-Xmx1G", "-Xms1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp", k.jars, "kafka.Kafka", k.properties())
	cmd.Dir, cmd.Stdout, cmd.Stderr = k.dir, &k.output, &k.output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the terminal's interrupt is for us
	if err := cmd.Start(); err != nil {
		return err
	}
	k.cmd, k.memory = cmd, sampleMemory(cmd.Process.Pid, nil)
	if err := waitKafka(ctx, k.address); err != nil {
		return errs.New(errs.Unavailable, "Kafka did not start: %w: %s", err, k.output.String())
	}
	return nil
}

const kafkaProperties = `process.roles=broker,controller
node.id=%[4]d
controller.quorum.voters=%[5]s
listeners=PLAINTEXT://%[2]s,CONTROLLER://%[1]s
advertised.listeners=PLAINTEXT://%[2]s
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
inter.broker.listener.name=PLAINTEXT
log.dirs=%[3]s
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
group.initial.rebalance.delay.ms=0
`

// waitKafka waits until a broker answers for its metadata.
func waitKafka(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for {
		if c, err := net.DialTimeout("tcp", address, time.Second); err == nil {
			_ = c.Close() // only that somebody listens counts
			break
		}
		if !clock.Sleep(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		return err
	}
	defer client.Close()
	return until(ctx, "an answer", func() bool { return client.Ping(ctx) == nil })
}

// close kills the broker, if it was started.
func (k *kafka) close() {
	if k.cmd == nil {
		return
	}
	k.memory.stop()
	_ = k.cmd.Process.Kill() // an error means that it is gone
	_ = k.cmd.Wait()
}

// javaTool runs one of Kafka's own tools and gives what it printed.
func javaTool(ctx context.Context, jars, class string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "java", append([]string{"-Xmx512m", "-cp", jars, class}, args...)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", errs.New(errs.Unavailable, "%s: %w\n%s", class[strings.LastIndexByte(class, '.')+1:], err, out)
	}
	return string(out), nil
}
