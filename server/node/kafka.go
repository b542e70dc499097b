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
	plainHost, plainPort := n.advertisedKafka(n.listeners.kafka)
	tlsHost, tlsPort := n.advertisedKafka(n.listeners.kafkaTLS)
	ks, err := kafka.Open(parts.ctx, kafka.Options{Log: l, Catalog: t.database, ClusterID: n.dir.meta.ClusterID, NodeID: int32(role.Self), Cluster: n.kafkaCluster(),
		AdvertisedHost: plainHost, AdvertisedPort: int32(plainPort), AdvertisedTLSHost: tlsHost, AdvertisedTLSPort: int32(tlsPort), Report: n.report, Gate: n.gate,
		MaxConnections: connections(maxKafka), InflightBytes: n.budget.kafkaRequests(),
		Authentication: n.config.kafkaAuthentication(), SessionLifetime: n.config.KafkaSession, OffsetsRetention: n.config.OffsetsRetention,
		SuperUsers: n.config.SuperUsers, EveryoneWithoutACL: n.config.EveryoneWithoutACL, Judge: t.database.Guard().Topic})
	if err != nil {
		return err
	}
	var listeners []net.Listener
	if n.listeners.kafka != nil {
		listeners = append(listeners, lend(n.listeners.kafka))
	}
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

// advertisedKafka is what --advertise says of a Kafka listener; zero values: nothing. The listener in clear keeps its port beside one with TLS, and
// also its address if only the other one is public.
func (n *Node) advertisedKafka(ln net.Listener) (host string, port uint16) {
	switch encrypted := n.listeners.kafkaTLS; {
	case encrypted == nil || ln == encrypted:
		return n.config.Advertise, n.config.AdvertisePort
	case public(encrypted) && !public(ln):
		return "", 0
	}
	return n.config.Advertise, 0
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
