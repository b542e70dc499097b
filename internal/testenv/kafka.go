package testenv

import (
	"context"
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Kafka starts an Apache Kafka broker (KRaft, one node) for the test, stops it at its end, and gives its address. Settings
// are server.properties lines after the test's own; log.dirs may name what an earlier broker has left.
func Kafka(t testing.TB, settings ...string) (address string) {
	t.Helper()
	java := Java(t)
	jars := KafkaJars(t)
	s, err := StartKafka(java, jars, settings...)
	Need(t, "Apache Kafka", err)
	t.Cleanup(s.Close)
	return s.Address
}

// KafkaCluster starts n brokers, each also a controller, for the test. Kafka's own topics have a replica on each.
func KafkaCluster(t testing.TB, n int, settings ...string) []*KafkaServer {
	t.Helper()
	replicated := []string{fmt.Sprint("offsets.topic.replication.factor=", n), fmt.Sprint("transaction.state.log.replication.factor=", n),
		fmt.Sprint("transaction.state.log.min.isr=", n/2+1)}
	servers, err := startCluster(Java(t), KafkaJars(t), n, append(replicated, settings...))
	Need(t, "Apache Kafka", err)
	for _, s := range servers {
		t.Cleanup(s.Close)
	}
	return servers
}

// KafkaServer is a broker in a directory of its own.
type KafkaServer struct {
	Address         string
	java, classpath string
	options         []string // of the JVM
	dir             string
	cmd             *exec.Cmd
	done            chan struct{} // closed when the process has ended
	out             lockedBuffer
}

const kafkaProperties = `process.roles=broker,controller
node.id=%[4]d
controller.quorum.voters=%[5]s
listeners=PLAINTEXT://127.0.0.1:%[1]d,CONTROLLER://127.0.0.1:%[2]d
advertised.listeners=PLAINTEXT://127.0.0.1:%[1]d
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
inter.broker.listener.name=PLAINTEXT
log.dirs=%[3]s/log
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.replication.factor=1
group.initial.rebalance.delay.ms=0
log.cleaner.enable=false
auto.create.topics.enable=false
`

// StartKafka starts a broker with the class path of InstallKafka. Close it.
func StartKafka(java, classpath string, settings ...string) (*KafkaServer, error) {
	servers, err := startCluster(java, classpath, 1, settings)
	if err != nil {
		return nil, err
	}
	return servers[0], nil
}

func startCluster(java, classpath string, n int, settings []string) ([]*KafkaServer, error) {
	options, err := javaOptions(java, classpath)
	if err != nil {
		return nil, err
	}
	return startBrokers(java, classpath, options, n, settings)
}

func startBrokers(java, classpath string, options []string, n int, settings []string) ([]*KafkaServer, error) {
	servers := make([]*KafkaServer, n)
	for i := range servers {
		servers[i] = &KafkaServer{java: java, classpath: classpath, options: options}
	}
	err := format(servers, settings)
	for _, step := range []func(*KafkaServer) error{(*KafkaServer).Launch, (*KafkaServer).Await} {
		for i := 0; i < n && err == nil; i++ {
			err = step(servers[i])
		}
	}
	if err == nil {
		return servers, nil
	}
	for _, s := range servers {
		s.Close()
	}
	return nil, err
}

// format gives each broker of a new cluster its ports and its directory.
func format(servers []*KafkaServer, settings []string) (err error) {
	ports, voters := make([][2]int, len(servers)), make([]string, len(servers))
	for i := range ports {
		for j := range ports[i] {
			if ports[i][j], err = FreePort(); err != nil {
				return err
			}
		}
		voters[i] = fmt.Sprintf("%d@127.0.0.1:%d", i+1, ports[i][1])
	}
	for i, s := range servers {
		if s.dir, err = os.MkdirTemp("", "mdbkafka-"); err != nil {
			return err
		}
		s.Address = net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[i][0]))
		properties := fmt.Sprintf(kafkaProperties, ports[i][0], ports[i][1], s.dir, i+1, strings.Join(voters, ",")) + strings.Join(settings, "\n")
		if err := os.WriteFile(s.properties(), []byte(properties), 0o644); err != nil {
			return err
		}
		logDir, _, _ := strings.Cut(properties[strings.LastIndex(properties, "log.dirs=")+len("log.dirs="):], "\n") // the last value counts
		if err := s.copyFormatted(i+1, logDir); err != nil {
			return err
		}
	}
	return nil
}

// copyFormatted gives the broker a formatted log directory. Kafka's tool takes seconds, so its result is kept for each node id and version.
func (s *KafkaServer) copyFormatted(id int, logDir string) error {
	if _, err := os.Stat(filepath.Join(logDir, "meta.properties")); err == nil {
		return nil
	}
	name := fmt.Sprintf("kafka-formatted-%08x-%d", crc32.ChecksumIEEE([]byte(s.classpath)), id)
	formatted, err := component(name, func(ctx context.Context, dir string) error {
		properties := fmt.Sprintf(kafkaProperties, 9092, 9093, dir, id, fmt.Sprint(id, "@127.0.0.1:9093")) // the tool opens no port
		if err := os.WriteFile(filepath.Join(dir, "server.properties"), []byte(properties), 0o644); err != nil {
			return err
		}
		return run(ctx, dir, s.java, s.args("kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", "server.properties")...)
	})
	if err != nil {
		return err
	}
	return os.CopyFS(logDir, os.DirFS(filepath.Join(formatted, "log")))
}

const kafkaStartTime = 4 * time.Minute

func (s *KafkaServer) args(more ...string) []string { return slices.Concat(s.options, more) }

func (s *KafkaServer) properties() string { return filepath.Join(s.dir, "server.properties") }

// Launch starts the process of a broker that is not running.
func (s *KafkaServer) Launch() error {
	cmd, done := exec.Command(s.java, s.args("-Xmx512m", "-Xms256m", "kafka.Kafka", s.properties())...), make(chan struct{})
	cmd.Dir = s.dir
	cmd.Stdout, cmd.Stderr = &s.out, &s.out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	s.cmd, s.done = cmd, done
	go func() {
		_ = cmd.Wait()
		close(done)
	}()
	return nil
}

// Await waits until the broker listens.
func (s *KafkaServer) Await() error {
	for until := time.Now().Add(kafkaStartTime); time.Now().Before(until); {
		if c, err := net.DialTimeout("tcp", s.Address, time.Second); err == nil {
			return c.Close()
		}
		select {
		case <-s.done:
			return fmt.Errorf("kafka ended at once:\n%s", s.out.tail(2000))
		case <-time.After(100 * time.Millisecond):
		}
	}
	return fmt.Errorf("kafka did not listen within %v", kafkaStartTime)
}

// Kill ends the broker with SIGKILL, and keeps its directory.
func (s *KafkaServer) Kill() {
	if s.done != nil {
		_ = s.cmd.Process.Kill()
		<-s.done
	}
}

// Close ends the broker and removes its directory.
func (s *KafkaServer) Close() {
	s.Kill()
	_ = os.RemoveAll(s.dir)
}
