package node

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/sql/session"
)

// serveKafka serves Kafka clients for one term. Over a Kafka cluster there is no such listener: clients go there.
func (n *Node) serveKafka(t *term, parts *group) error {
	l, ok := t.log.(kafka.Log)
	if !ok {
		return nil
	}
	role, _ := n.role()
	ks, err := kafka.Open(parts.ctx, kafka.Options{Log: l, Catalog: t.database, ClusterID: n.dir.meta.ClusterID, NodeID: int32(role.Self), Cluster: n.kafkaCluster(),
		AdvertisedHost: n.config.Advertise, Report: n.report, Gate: n.gate,
		MaxConnections: connections(maxKafka), InflightBytes: n.budget.kafkaRequests(),
		Authentication: n.config.KafkaAuth, SessionLifetime: n.config.KafkaSession, OffsetsRetention: n.config.OffsetsRetention,
		SuperUsers: n.config.SuperUsers, EveryoneWithoutACL: n.config.EveryoneWithoutACL, Judge: t.database.Guard().Topic})
	if err != nil {
		return err
	}
	listeners := []net.Listener{lend(n.listeners.kafka)}
	if n.listeners.kafkaTLS != nil {
		listeners = append(listeners, tls.NewListener(lend(n.listeners.kafkaTLS), n.tls.kafka.Config()))
	}
	n.kafka.Store(ks)
	n.metrics.registry.MustRegister(kafkaMetrics{ks})
	parts.run("Kafka", func(ctx context.Context) error {
		defer n.kafka.Store(nil)
		defer n.metrics.registry.Unregister(kafkaMetrics{ks})
		return ks.Serve(ctx, listeners...)
	})
	return nil
}

// kafkaMethod carries a Kafka request that a follower has forwarded.
const kafkaMethod = "node.Kafka"

func (n *Node) takeKafkaRequest(ctx context.Context, request []byte) ([]byte, error) {
	ks := n.kafka.Load()
	if ks == nil {
		return nil, log.ErrNotLeader
	}
	return ks.Forwarded(ctx, request)
}

// kafkaCluster is nil outside a Raft cluster.
func (n *Node) kafkaCluster() *kafka.Cluster {
	node := n.raftNode()
	if node == nil {
		return nil
	}
	return &kafka.Cluster{Replicated: n.replica.log, Stale: n.replica.MayLogIn,
		Forward: func(ctx context.Context, leader log.Member, request []byte) ([]byte, error) {
			return n.peers.Call(ctx, leader.Addresses.Cluster, kafkaMethod, request)
		},
		Offline: func() map[uint64]time.Duration {
			s, _ := node.Status(context.Background())
			silent := map[uint64]time.Duration{}
			for _, m := range s.Members {
				if !m.Heard {
					silent[m.ID] = session.UnknownAge
				} else if !m.Reachable {
					silent[m.ID] = m.Contact
				}
			}
			return silent
		}}
}
