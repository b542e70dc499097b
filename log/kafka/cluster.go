package kafka

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/log"
)

// Cluster makes a Server one of several brokers. A single broker, the leader, leads every partition and coordinates every group and
// transaction. The log has a separate handle for writing in each Raft term (log.Role.Log). A Server acts as the leader only while its Log is
// the handle of the current term, and otherwise as a follower.
type Cluster struct {
	log.Replicated
	// Forward calls Server.Forwarded on the leader.
	Forward func(ctx context.Context, leader log.Member, request []byte) ([]byte, error)
	// Offline has the members that do not answer, and for how long each has been silent.
	Offline func() map[uint64]time.Duration
	// Stale fails while a follower's passwords, ACLs and metadata may be out of date. It then closes connections, so clients ask another broker.
	Stale func() error
}

// offlineListingTime is how long an unreachable member stays in the list of brokers. It cannot stay for ever, because some clients contact every
// broker. It cannot leave at once, because librdkafka hangs if its coordinator leaves the list before it has found the next coordinator.
const offlineListingTime = 10 * time.Second

// noNode is the id of a leader that is not known.
const noNode = -1

// leads reports whether the server leads now.
func (o *Options) leads() bool {
	if o.Cluster == nil {
		return true
	}
	role, _ := o.Cluster.Role()
	return role.Leads && role.Log == log.Log(o.Log)
}

// endpoint is where a client reaches a broker.
type endpoint struct {
	id   int32
	host string
	port int32
}

// layout is what Metadata tells one client about the cluster: the brokers, and the leader and replicas that all partitions share.
type layout struct {
	// fenced are the members that have been silent too long to be among the brokers.
	brokers, fenced []endpoint
	leader          endpoint
	epoch           int32
	// replicas has the leader first.
	replicas, inSync, offline []int32
}

// layout describes the cluster for the client of c, with the brokers' TLS addresses if that client uses TLS.
func (s *Server) layout(c *conn) layout {
	if s.options.Cluster != nil {
		_, encrypted := c.net.(*tls.Conn)
		return s.clusterLayout(encrypted)
	}
	l := layout{leader: endpoint{id: s.options.NodeID}, epoch: s.log.LeaderEpoch()}
	l.leader.host, l.leader.port = c.advertised()
	l.brokers, l.replicas, l.inSync = []endpoint{l.leader}, []int32{l.leader.id}, []int32{l.leader.id}
	return l
}

// clusterLayout describes the members by their addresses with TLS, or by those without.
func (s *Server) clusterLayout(encrypted bool) layout {
	l := layout{leader: endpoint{id: noNode, port: -1}, epoch: s.log.LeaderEpoch()}
	cluster := s.options.Cluster
	role, _ := cluster.Role()
	offline := cluster.Offline()
	for _, m := range cluster.Members() {
		e, listens := endpointOf(m, encrypted)
		leads := m.ID == role.Leader.ID
		silence, silent := offline[m.ID]
		up := listens && (leads || !silent)
		wasUpRecently := listens && silence < offlineListingTime
		if up || wasUpRecently {
			l.brokers = append(l.brokers, e)
		} else if listens {
			l.fenced = append(l.fenced, e)
		}
		switch {
		case leads && up:
			l.leader, l.epoch = e, int32(role.Term)
			l.replicas, l.inSync = slices.Insert(l.replicas, 0, e.id), slices.Insert(l.inSync, 0, e.id)
		case m.Voter && up:
			l.replicas, l.inSync = append(l.replicas, e.id), append(l.inSync, e.id)
		case m.Voter:
			l.replicas, l.offline = append(l.replicas, e.id), append(l.offline, e.id)
		}
	}
	return l
}

func endpointOf(m log.Member, encrypted bool) (_ endpoint, ok bool) {
	address := m.Addresses.Kafka
	if encrypted {
		address = m.Addresses.KafkaTLS
	}
	host, digits, err := net.SplitHostPort(address)
	port, _ := strconv.ParseUint(digits, 10, 16)
	return endpoint{int32(m.ID), host, int32(port)}, err == nil
}

// controller returns the broker to which clients send administrative requests. While there is no leader, that is this node: any member
// accepts such requests, and waits for a leader.
func (s *Server) controller(l *layout) int32 {
	if l.leader.id == noNode {
		return s.options.NodeID
	}
	return l.leader.id
}

// voters are the brokers that hold every partition.
func (s *Server) voters() (ids []int32) {
	if s.options.Cluster == nil {
		return []int32{s.options.NodeID}
	}
	for _, m := range s.options.Cluster.Members() {
		if m.Voter {
			ids = append(ids, int32(m.ID))
		}
	}
	return ids
}

// checkInSync refuses a producer with acks=all while fewer voters are up than the topic's min.insync.replicas. As in Kafka 4, a value above
// the number of replicas means all of them.
func (s *Server) checkInSync(t *log.Topic) error {
	if s.options.Cluster == nil || !t.IsSet("min.insync.replicas") {
		return nil
	}
	voters := s.voters()
	least := min(int(t.Number("min.insync.replicas")), len(voters))
	if least <= len(voters)/2+1 {
		return nil // every commit has a majority
	}
	offline := s.options.Cluster.Offline()
	up := slices.DeleteFunc(voters, func(id int32) bool { _, silent := offline[uint64(id)]; return silent })
	if len(up) < least {
		return &codedError{kerr.NotEnoughReplicas, fmt.Sprintf("%d replicas are in sync, and topic %s needs %d (min.insync.replicas)", len(up), t.Name, least)}
	}
	return nil
}

// isValidAssignment reports whether a client may assign a partition to these replicas. All voters hold it whatever the assignment says.
func (s *Server) isValidAssignment(replicas []int32) bool {
	voters := s.voters()
	for i, id := range replicas {
		if !slices.Contains(voters, id) || slices.Contains(replicas[:i], id) {
			return false
		}
	}
	return len(replicas) > 0
}

// noLeaderEpoch stands for the leader epoch of a request that has none.
const noLeaderEpoch = -1

// checkLeaderEpoch returns the error code for a request about a partition, or 0. It checks that this node leads, and that the client's leader
// epoch, if it has one, is current.
func (s *Server) checkLeaderEpoch(client int32) int16 {
	switch ours := s.log.LeaderEpoch(); {
	case !s.options.leads():
		return kerr.NotLeaderForPartition.Code
	case client == noLeaderEpoch || client == ours:
		return 0
	case client < ours:
		return kerr.FencedLeaderEpoch.Code
	}
	return kerr.UnknownLeaderEpoch.Code
}

// checkGroupAccess returns an error if the sender may not access a group, or if this node is not the coordinator.
func (s *Server) checkGroupAccess(r *request, name string) error {
	if !s.mayGroup(r, name) {
		return kerr.GroupAuthorizationFailed
	}
	return s.checkCoordinator()
}

// checkTxnAccess is checkGroupAccess for a transactional id.
func (s *Server) checkTxnAccess(r *request, id string) error {
	if !s.mayTxn(r, id) {
		return kerr.TransactionalIDAuthorizationFailed
	}
	return s.checkCoordinator()
}

func (s *Server) checkCoordinator() error {
	if !s.options.leads() {
		return kerr.NotCoordinator
	}
	return nil
}
