package bench_test

import (
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/bench"
)

func smallCluster(t *testing.T, o bench.ClusterOptions, cases, compared, checks int) {
	t.Helper()
	o.Records, o.Runs, o.Duration = 20_000, 1, 300*time.Millisecond
	r, err := bench.Cluster(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range r.Cases {
		if c.Figures == (bench.Figures{}) || strings.Contains(c.Name, "beside") != (c.Ratio > 0) {
			t.Errorf("figures are missing: %+v", c)
		}
		if c.Peer != nil {
			compared--
		}
	}
	if err := r.Err(); err != nil || len(r.Cases) != cases || compared != 0 || len(r.Checks) != checks {
		t.Errorf("%v %+v", err, r)
	}
}

func TestCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("five servers and four failovers take a quarter of a minute")
	}
	smallCluster(t, bench.ClusterOptions{WithoutKafka: true, Soak: 300 * time.Millisecond}, 10, 3, 3)
}

func TestClusterBesideKafka(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("three Kafka brokers take a minute: make conformance")
	}
	smallCluster(t, bench.ClusterOptions{Jars: testenv.KafkaJars(t)}, 12, 6, 4)
}
