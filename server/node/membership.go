package node

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// clustered reports whether the node is a member of a Raft cluster or a sharded one.
func (c Config) clustered() bool { return c.ClusterAddress != "" }

// validateMembership returns all errors in the flags that make a node a member of a cluster or a follower.
func (c Config) validateMembership() error {
	var faults []error
	invalid := func(format string, args ...any) { faults = append(faults, errs.New(errs.Invalid, format, args...)) }
	if c.Advertise != "" && !isValidHost(c.Advertise) {
		invalid("--advertise %q is not a host name or an address that clients can reach", c.Advertise)
	}
	files := c.ClusterTLS
	hasAnyTLSFile := files.Enabled() || files.ClientCA != ""
	hasAllTLSFiles := files.Cert != "" && files.Key != "" && files.ClientCA != ""
	mayHaveShard := c.kafkaMember() || c.restoredSet() && c.Follow
	if !c.Shard.IsZero() && !mayHaveShard {
		invalid("--shard needs --brokers and --cluster: only a database in a Kafka cluster is sharded, and its restored backups are read with --cluster and --follow")
	}
	if c.Cluster.Resume && !c.kafkaMember() {
		invalid("--brokers-resume needs --brokers and --cluster: it continues the restored backups of a sharded cluster")
	}
	isUnclusteredReplica := c.Follow && !c.clustered()
	if c.PGLeader.HostPort != "" && (isUnclusteredReplica || c.restoredSet()) {
		invalid("--pg-leader needs a connection to a leader, which this read replica does not have")
	}
	if !c.clustered() {
		if len(c.Join) > 0 {
			invalid("--join needs --cluster HOST:PORT, where the other members reach this one")
		}
		if hasAnyTLSFile {
			invalid("--cluster-tls-cert, --cluster-tls-key and --cluster-tls-ca need --cluster")
		}
		if c.Follow && len(c.Brokers) == 0 {
			invalid("--follow needs a leader to follow: add --cluster and --join, or --brokers")
		}
		return errors.Join(faults...)
	}
	if c.kafkaMember() && len(c.Join) > 0 {
		invalid("--join cannot be used with --brokers, where the members find each other through Kafka")
	}
	if hasAnyTLSFile && !hasAllTLSFiles {
		invalid("--cluster-tls-cert, --cluster-tls-key and --cluster-tls-ca must be given together")
	}
	for i, address := range append([]string{c.ClusterAddress}, c.Join...) {
		flag := "--join"
		if i == 0 {
			flag = "--cluster"
		}
		host, port, err := net.SplitHostPort(address)
		number, _ := strconv.ParseUint(port, 10, 32)
		isOwnWildcard := i == 0 && isWildcard(host)
		isHostAllowed := isValidHost(host) || isOwnWildcard
		switch {
		case err != nil || number == 0 || number > 65535 || !isHostAllowed:
			invalid("%s %q is not HOST:PORT with a port from 1 to 65535", flag, address)
		case isWildcard(host) && c.Advertise == "":
			invalid("--cluster %s does not say where the other members reach this one: add --advertise HOST", address)
		case !isLoopback(host) && !hasAnyTLSFile:
			invalid("%s %s is beyond loopback, where members must authenticate each other: add --cluster-tls-cert, --cluster-tls-key and --cluster-tls-ca", flag, address)
		}
	}
	return errors.Join(faults...)
}

// isValidHost reports whether host is an IP address other than a wildcard, or a well-formed host name.
func isValidHost(host string) bool {
	if a, err := netip.ParseAddr(host); err == nil {
		return !a.IsUnspecified()
	}
	isForbidden := func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9') && !strings.ContainsRune(".-_", r)
	}
	return host != "" && len(host) <= 253 && !strings.ContainsFunc(strings.ToLower(host), isForbidden)
}

func isWildcard(host string) bool {
	a, err := netip.ParseAddr(host)
	return host == "" || err == nil && a.IsUnspecified()
}

func isLoopback(host string) bool {
	a, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && a.IsLoopback()
}

// addresses returns the addresses at which members and clients reach this node. Its listeners must be open.
func (n *Node) addresses() log.Addresses {
	c := n.config
	a := log.Addresses{Cluster: c.ClusterAddress, HTTPS: n.tls.http != nil}
	clusterHost, clusterPort, _ := net.SplitHostPort(c.ClusterAddress)
	if c.clustered() && isWildcard(clusterHost) {
		a.Cluster = net.JoinHostPort(c.Advertise, clusterPort)
	}
	reached := func(ln net.Listener) string {
		if ln == nil {
			return ""
		}
		// A listener that is bound to one address can be reached only there, whatever the host of --cluster is.
		host, port, _ := net.SplitHostPort(ln.Addr().String())
		if isWildcard(host) {
			host = cmp.Or(clusterHost, host)
		}
		return net.JoinHostPort(cmp.Or(c.Advertise, host), port)
	}
	reachedByKafka := func(ln net.Listener) string {
		if host, port := n.advertisedKafka(ln); ln != nil && port != 0 {
			return net.JoinHostPort(host, strconv.Itoa(int(port)))
		} else if ln != nil && host == "" && c.Advertise != "" {
			return ln.Addr().String()
		}
		return reached(ln)
	}
	a.Kafka, a.KafkaTLS = reachedByKafka(n.listeners.kafka), reachedByKafka(n.listeners.kafkaTLS)
	a.PG, a.HTTP = reached(n.listeners.pg), reached(n.listeners.http)
	return a
}

// advertised returns a listener's address under the host name of --advertise, which its certificate covers.
func (n *Node) advertised(address string) string {
	if _, port, err := net.SplitHostPort(address); err == nil && n.config.Advertise != "" {
		return net.JoinHostPort(n.config.Advertise, port)
	}
	return address
}

// sharded reports whether the node is a member of a sharded cluster: one over Kafka, or a restored one.
func (c Config) sharded() bool { return c.kafkaMember() || c.restoredSet() }

// kafkaMember reports whether the node is a member of a sharded cluster over Kafka.
func (c Config) kafkaMember() bool { return c.clustered() && len(c.Brokers) > 0 }

// restoredSet reports whether the node serves the restored backup of a shard.
func (c Config) restoredSet() bool { return c.clustered() && len(c.Brokers) == 0 && !c.Shard.IsZero() }
