package live

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// BenchmarkSubscribersOfOneJoin commits b.N orders at 1,000 a second, while each subscriber follows one customer's newest orders.
// Run it with -benchtime 10000x. The server is a process of its own, whose CPU time and resident memory are reported.
func BenchmarkSubscribersOfOneJoin(b *testing.B) {
	for _, subscribers := range []int{0, 100, 10_000} {
		b.Run(strconv.Itoa(subscribers), func(b *testing.B) {
			if b.N > 1 {
				benchmarkJoin(b, subscribers)
			}
		})
	}
}

// perConnection keeps 10,000 subscribers within the connections that 20,000 file descriptors allow.
const perConnection = 4

func benchmarkJoin(b *testing.B, subscribers int) {
	b.Setenv(nodetest.DefaultLogEnv, "1")
	b.Setenv(nodetest.SteadyEnv, "1")
	s := nodetest.StartProcess(b, filepath.Join(b.TempDir(), "data"))
	nodetest.Exec(b, s.Connect(b), "CREATE TABLE customers (id int PRIMARY KEY, name text)", "CREATE TABLE orders (id int PRIMARY KEY, customer int, sent bigint)",
		"INSERT INTO customers SELECT i, md5(i::text) FROM generate_series(0, 9999) i", "INSERT INTO orders SELECT -i, i % 10000, 0 FROM generate_series(1, 100000) i")
	_, emptyBytes := resources(b, s)
	latencies := make(chan time.Duration, b.N)
	for first := 0; first < subscribers; first += perConnection {
		p := openPage(b, s.HTTP, "")
		for i := range perConnection {
			p.subscribe("SELECT o.id, c.name, o.sent FROM orders o JOIN customers c ON c.id = o.customer WHERE c.id = $1 ORDER BY o.id DESC LIMIT 10", first+i)
		}
		p.settle()
		go func() {
			for f, err := p.read(); err == nil; f, err = p.read() {
				var order struct {
					Sent int64 `json:",string"`
				}
				if json.Unmarshal(f.After, &order) == nil {
					latencies <- time.Since(time.Unix(0, order.Sent))
				}
			}
		}()
	}
	idleCPU, _ := resources(b, s)
	const writers = 16
	var writing sync.WaitGroup
	began := time.Now().Add(time.Second)
	for w := range writers {
		c := s.Connect(b)
		writing.Go(func() {
			for i := w; i < b.N; i += writers {
				time.Sleep(time.Until(began.Add(time.Duration(i) * time.Millisecond)))
				if _, err := c.Exec(b.Context(), "INSERT INTO orders VALUES ($1, $2, $3)", i, i*7919%max(subscribers, 1), time.Now().UnixNano()); err != nil {
					b.Error(err)
				}
			}
		})
	}
	writing.Wait()
	b.ReportMetric(float64(b.N)/time.Since(began).Seconds(), "commits/s")
	cpu, resident := resources(b, s)
	if b.ReportMetric((cpu-idleCPU)*1e6/float64(b.N), "CPU-µs/commit"); subscribers == 0 {
		return
	}
	nodetest.Until(b, "a message for each commit", func() bool { return len(latencies) == b.N })
	all := make([]float64, b.N)
	for i := range all {
		all[i] = (<-latencies).Seconds() * 1000
	}
	slices.Sort(all)
	b.ReportMetric(all[b.N/2], "p50-ms")
	b.ReportMetric(all[b.N*99/100], "p99-ms")
	b.ReportMetric((resident-emptyBytes)/1024/float64(subscribers), "KiB/subscriber")
}

func resources(b *testing.B, s *nodetest.Process) (cpuSeconds, residentBytes float64) {
	_, metrics := fixture.Ask(s.HTTP, "GET", "/metrics", "")
	for name, into := range map[string]*float64{"process_cpu_seconds_total": &cpuSeconds, "process_resident_memory_bytes": &residentBytes} {
		_, value, _ := strings.Cut(metrics, "\n"+name)
		_, err := fmt.Sscan(value, into)
		fixture.MustSucceed(b, err)
	}
	return cpuSeconds, residentBytes
}
