package modes_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv/kafkatest"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const (
	oneNode       = "one node"
	raftCluster   = "raft"
	kafkaFollower = "kafka follower"
	shards        = "shards"
)

// deployment is a running database. Where it has several nodes, the reader is not the writer.
type deployment struct {
	writer, reader *nodetest.Process
	brokers        []string
	// sharding replaces shardedByK in statements.
	sharding string
}

var deployments = map[string]func(*testing.T) deployment{
	oneNode: func(t *testing.T) deployment {
		p := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "data"))
		return deployment{writer: p, reader: p, brokers: []string{p.Kafka}}
	},
	raftCluster: func(t *testing.T) deployment {
		c := nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: 1}) // a sole voter keeps the lead on an overloaded machine
		follower := c.Add(t, true)
		follower.Await(t)
		return deployment{writer: c.Leader(t).Process, reader: follower.Process, brokers: c.Brokers()}
	},
	kafkaFollower: func(t *testing.T) deployment {
		brokers := kafkatest.Borrow(t).Brokers
		writer := nodetest.StartProcess(t, filepath.Join(t.TempDir(), "writer"), brokers...)
		follower := nodetest.StartFollower(t, filepath.Join(t.TempDir(), "follower"), brokers...)
		return deployment{writer: writer, reader: follower, brokers: brokers}
	},
	shards: func(t *testing.T) deployment {
		c := nodetest.StartSharded(t, "1/2", "2/2")
		writer, reader := c.Nodes[0], c.Nodes[1]
		if c.Writer(t) == reader {
			writer, reader = reader, writer
		}
		return deployment{writer: writer.Process, reader: reader.Process, brokers: c.Kafka.Brokers, sharding: ", shard_key = 'k'"}
	},
}

// feature is one thing that users do.
type feature struct {
	name string
	run  func(*trial)
	// refusals has, by mode, words of the error with which the mode refuses the feature. In every other mode the feature must work.
	refusals map[string]string
}

func TestEveryModeRunsOrRefusesEveryFeature(t *testing.T) {
	for mode, deploy := range deployments {
		t.Run(mode, func(t *testing.T) {
			if mode == oneNode || mode == raftCluster { // the others share one Kafka broker
				t.Parallel()
			}
			d := deploy(t)
			for _, f := range features {
				t.Run(f.name, func(t *testing.T) {
					x := &trial{deployment: d, t: t, name: strings.ReplaceAll(f.name, " ", "_")}
					f.run(x)
					switch words, refused := f.refusals[mode]; {
					case !refused && x.err != nil:
						t.Errorf("the feature must work in this mode, or be listed with its refusal: %v", x.err)
					case refused && x.err == nil:
						t.Error("the feature works in this mode: remove its refusal")
					case refused && !strings.Contains(x.err.Error(), words):
						t.Errorf("the refusal lacks the words %q: %v", words, x.err)
					}
				})
			}
		})
	}
}

// trial runs the steps of one feature in one deployment. After the first error from a server it skips the remaining steps. A wrong
// answer is never a refusal, and fails the test at once. In statements, paths and bodies, "@" stands for a name that no other feature uses.
type trial struct {
	deployment
	t    *testing.T
	name string
	err  error
}

// shardedByK, at the end of a stream's options, shards the stream by its column k where the deployment has shards.
const shardedByK = "{sharding}"

func (x *trial) expand(text string) string {
	return strings.NewReplacer("@", x.name, shardedByK, x.sharding).Replace(text)
}

// query runs statements in a new session, and returns their rows.
func (x *trial) query(p *nodetest.Process, statements ...string) (rows string) {
	if x.err != nil {
		return ""
	}
	c := p.Connect(x.t)
	for _, statement := range statements {
		if rows, x.err = nodetest.TextErr(x.t.Context(), c, x.expand(statement)); x.err != nil {
			x.err = fmt.Errorf("%s: %w", statement, x.err)
			break
		}
	}
	return rows
}

// write runs statements on the writer.
func (x *trial) write(statements ...string) string { return x.query(x.writer, statements...) }

// expect checks the rows of the last statement on the reader.
func (x *trial) expect(want string, statements ...string) {
	x.t.Helper()
	if got := x.query(x.reader, statements...); x.err == nil && got != want {
		x.t.Fatalf("%s returns\n%s\nwant\n%s", statements, got, want)
	}
}

// await is expect for a result that a background task produces.
func (x *trial) await(want, query string) {
	x.t.Helper()
	nodetest.Until(x.t, fmt.Sprintf("%s to return %q", query, want), func() bool { return x.query(x.reader, query) == want || x.err != nil })
}

// request sends a request such as "GET /path", and checks that the response contains part.
func (x *trial) request(p *nodetest.Process, route, body, part string) {
	x.t.Helper()
	if x.err != nil {
		return
	}
	method, path, _ := strings.Cut(x.expand(route), " ")
	if status, response := fixture.Ask(p.HTTP, method, path, x.expand(body)); status/100 != 2 {
		x.err = fmt.Errorf("%s: %d %s", route, status, response)
	} else if !strings.Contains(response, part) {
		x.t.Fatalf("the response to %s lacks %q: %s", route, part, response)
	}
}

// subscribe opens a subscription on the reader, calls change, and waits for a message that contains part.
func (x *trial) subscribe(relation string, change func(), part string) {
	x.t.Helper()
	if x.query(x.reader, "SELECT FROM "+relation); x.err != nil { // the reader has the relation
		return
	}
	ctx, cancel := context.WithTimeout(x.t.Context(), 2*time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+x.reader.HTTP+"/v1/subscribe?snapshot=true&relation="+x.expand(relation), nil)
	fixture.MustSucceed(x.t, err)
	response, err := http.DefaultClient.Do(request)
	fixture.MustSucceed(x.t, err)
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(response.Body)
		x.err = fmt.Errorf("subscribing: %s %s", response.Status, reason)
	} else if change(); x.err == nil {
		fixture.AwaitLine(x.t, bufio.NewReader(response.Body), part)
	}
}

// produce sends pairs of a key and a value to the feature's topic, partitioned as Kafka's Java client does it.
func (x *trial) produce(pairs ...string) {
	x.t.Helper()
	if x.err != nil {
		return
	}
	client := fixture.NewKafkaClient(x.t, x.brokers[0], kgo.UnknownTopicRetries(-1))
	for i := 0; i < len(pairs); i += 2 {
		fixture.Send(x.t, client, &kgo.Record{Topic: x.name, Key: []byte(pairs[i]), Value: []byte(pairs[i+1])})
	}
}

// consume waits for a committed record of a topic that contains part.
func (x *trial) consume(topic, part string) {
	x.t.Helper()
	if x.err != nil {
		return
	}
	client := fixture.NewKafkaClient(x.t, x.brokers[0], kgo.ConsumeTopics(x.expand(topic)), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	nodetest.Until(x.t, "a record with "+part, func() (found bool) {
		ctx, cancel := context.WithTimeout(x.t.Context(), time.Second)
		defer cancel()
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { found = found || strings.Contains(string(r.Value), part) })
		return found
	})
}

// copyIn runs a COPY FROM STDIN on the writer.
func (x *trial) copyIn(statement, data string) {
	if x.err == nil {
		_, x.err = x.writer.Connect(x.t).PgConn().CopyFrom(x.t.Context(), strings.NewReader(data), x.expand(statement))
	}
}
