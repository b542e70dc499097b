package kafka

import (
	"testing"
	"time"

	"github.com/miracledb/miracledb/log"
)

// secureFollower is the log of a follower in a cluster of three members that listen only with TLS.
type secureFollower struct{ log.Replicated }

func (secureFollower) Members() []log.Member {
	members := []log.Member{{ID: 1, Voter: true}, {ID: 2, Voter: true}, {ID: 3, Voter: true}}
	for i := range members {
		members[i].Addresses.KafkaTLS = "localhost:9093"
	}
	return members
}

func (f secureFollower) Role() (log.Role, <-chan struct{}) {
	return log.Role{Leader: f.Members()[0]}, nil
}

type fixedEpoch struct{ Log }

func (fixedEpoch) LeaderEpoch() int32 { return 1 }

func TestClusterMetricsCountBrokersWithOnlyTLS(t *testing.T) {
	cluster := &Cluster{Replicated: secureFollower{}, Offline: func() map[uint64]time.Duration { return nil }}
	s := &Server{log: fixedEpoch{}, options: Options{Cluster: cluster}}
	got := Metrics{NumPartitions: 5}
	s.clusterMetrics(&got)
	if got.Brokers != 3 || got.Leaderless != 0 {
		t.Errorf("there are %d brokers, and %d partitions without a leader", got.Brokers, got.Leaderless)
	}
}
