package node

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/miracledb/miracledb/log/kafka"
)

// serveKafka serves Kafka clients for one term. Over a Kafka cluster there is no such listener: clients go there.
func (n *Node) serveKafka(t *term, parts *group) error {
	l, ok := t.log.(kafka.Log)
	if !ok {
		return nil
	}
	ks, err := kafka.Open(parts.ctx, kafka.Options{Log: l, Catalog: t.database, ClusterID: n.dir.meta.ClusterID, NodeID: 1, AdvertisedHost: n.config.Advertise, Report: n.report, Gate: n.gate,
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
