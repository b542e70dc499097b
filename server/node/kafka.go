package node

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/server/node/kafkametrics"
	"github.com/miracledb/miracledb/server/node/tasks"
)

// serveKafka serves Kafka clients until the node's role changes or the node stops. With an external Kafka cluster it does nothing, because
// clients connect to that cluster.
func (n *Node) serveKafka(t *term, parts *tasks.Group) error {
	l, ok := t.Log.(kafka.Log)
	if !ok {
		return nil
	}
	role, _ := n.role()
	plainHost, plainPort := n.advertisedKafka(n.listeners.kafka)
	tlsHost, tlsPort := n.advertisedKafka(n.listeners.kafkaTLS)
	ks, err := kafka.Open(parts.Context(), kafka.Options{
		Log:                l,
		Catalog:            t.Database,
		ClusterID:          n.dir.Meta.ClusterID,
		NodeID:             int32(role.Self),
		Cluster:            n.parts.KafkaCluster,
		AdvertisedHost:     plainHost,
		AdvertisedPort:     int32(plainPort),
		AdvertisedTLSHost:  tlsHost,
		AdvertisedTLSPort:  int32(tlsPort),
		Report:             n.logConnectionError,
		Gate:               n.gate,
		MaxConnections:     connectionLimit(maxKafka),
		InflightBytes:      n.budget.KafkaRequests(),
		Authentication:     n.config.kafkaAuthentication(),
		SessionLifetime:    n.config.KafkaSession,
		OffsetsRetention:   n.config.OffsetsRetention,
		SuperUsers:         n.config.SuperUsers,
		EveryoneWithoutACL: n.config.EveryoneWithoutACL,
		BeginWait:          n.beginWait,
		Judge:              t.Database.Guard().Topic,
		Screen:             t.Database.Screen,
		IsNeeded:           n.Publisher.HasUndelivered,
	})
	if err != nil {
		return err
	}
	var listeners []net.Listener
	if n.listeners.kafka != nil {
		listeners = append(listeners, newTermListener(n.listeners.kafka))
	}
	if n.listeners.kafkaTLS != nil {
		listeners = append(listeners, tls.NewListener(newTermListener(n.listeners.kafkaTLS), n.tls.kafka.Config()))
	}
	n.kafka.Store(ks)
	n.metrics.registry.MustRegister(kafkametrics.Collector{Server: ks})
	parts.Run("Kafka", func(ctx context.Context) error {
		defer n.kafka.Store(nil)
		defer n.metrics.registry.Unregister(kafkametrics.Collector{Server: ks})
		return ks.Serve(ctx, listeners...)
	})
	return nil
}

// advertisedKafka returns the host and port to advertise for a Kafka listener, or zero values for the listener's own. If there is a TLS
// listener, the advertised port applies only to it. The plaintext listener then also keeps its own host if only the TLS listener is public.
func (n *Node) advertisedKafka(ln net.Listener) (host string, port uint16) {
	switch encrypted := n.listeners.kafkaTLS; {
	case encrypted == nil || ln == encrypted:
		return n.config.Advertise, n.config.AdvertisePort
	case isPublic(encrypted) && !isPublic(ln):
		return "", 0
	}
	return n.config.Advertise, 0
}
