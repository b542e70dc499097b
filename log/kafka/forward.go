package kafka

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// Only the leader of a cluster can change topics, ACLs and settings, but Kafka clients send such requests to any broker. A follower
// therefore forwards them to the leader with the sender's identity, and then waits up to catchUpTimeout until it has applied the result
// itself.

const (
	// forwardTimeout bounds a forwarded request, including the wait for a leader. forwardPause is the pause between two attempts.
	forwardTimeout = 20 * time.Second
	forwardPause   = 50 * time.Millisecond
	// catchUpTimeout is how long a follower waits to be current before it answers with what it has.
	catchUpTimeout = time.Second
)

// handleOnFollower runs on a follower before a request's handler. It forwards changes to the leader, and catches up before reads, because clients
// expect to read their changes back from any broker. If it returns no response and no error, the handler runs. After an error the outcome
// is unknown, and the connection ends.
func (s *Server) handleOnFollower(ctx context.Context, r *request, q kmsg.Request) (kmsg.Response, error) {
	switch q := q.(type) {
	case *kmsg.CreateTopicsRequest, *kmsg.DeleteTopicsRequest, *kmsg.CreatePartitionsRequest, *kmsg.CreateACLsRequest, *kmsg.DeleteACLsRequest,
		*kmsg.AlterConfigsRequest, *kmsg.IncrementalAlterConfigsRequest, *kmsg.AlterClientQuotasRequest, *kmsg.AlterUserSCRAMCredentialsRequest:
		return s.forward(ctx, r, q)
	case *kmsg.InitProducerIDRequest:
		if q.TransactionalID == nil {
			return s.forward(ctx, r, q)
		}
	case *kmsg.MetadataRequest, *kmsg.FindCoordinatorRequest, *kmsg.DescribeClusterRequest, *kmsg.DescribeConfigsRequest, *kmsg.DescribeACLsRequest,
		*kmsg.DescribeClientQuotasRequest, *kmsg.DescribeUserSCRAMCredentialsRequest:
		s.catchUp(ctx)
	case *kmsg.ShareFetchRequest:
		return s.redirectShareFetch(r, q), nil
	case *kmsg.ShareAcknowledgeRequest:
		return s.redirectShareAcknowledge(r, q), nil
	}
	return nil, nil
}

func (s *Server) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	_, _ = s.options.Cluster.Confirm(ctx)
}

// envelope is a request with its sender, whom the follower has authenticated. The leader authorizes it (KIP-590).
type envelope struct {
	Key, Version int16
	Principal    access.Principal
	Address      netip.AddrPort
	Body         []byte
}

// forward sends a request to the leader, and returns the response once this node has caught up, or catchUpTimeout has passed.
func (s *Server) forward(ctx context.Context, r *request, q kmsg.Request) (kmsg.Response, error) {
	address, _ := netip.ParseAddrPort(r.conn.net.RemoteAddr().String())
	request, err := json.Marshal(envelope{q.Key(), q.GetVersion(), r.principal, address, q.AppendTo(nil)})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	for ctx.Err() == nil && !r.conn.stopping() {
		role, _ := s.options.Cluster.Role()
		if role.Leader.ID == 0 || role.Leader.ID == role.Self { // There is no other member to forward to.
			clock.Sleep(ctx, forwardPause)
			continue
		}
		body, err := s.options.Cluster.Forward(ctx, role.Leader, request)
		if errors.Is(err, log.ErrNotLeader) || errors.Is(err, peers.ErrUnreachable) {
			clock.Sleep(ctx, forwardPause)
			continue // The request was not carried out, so it may be sent again.
		} else if err != nil {
			return nil, err
		}
		s.catchUp(ctx)
		a := q.ResponseKind()
		return a, a.ReadFrom(body)
	}
	return nil, errs.New(errs.Unavailable, "kafka: no leader has accepted a forwarded request")
}

// forwardedConn stands in for the client's connection in a forwarded request. It has only the client's address.
type forwardedConn struct {
	net.Conn
	address netip.AddrPort
}

func (r forwardedConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(r.address) }

// forwardable are the keys that handleOnFollower and createOnLeader send.
var forwardable = []kmsg.Key{kmsg.Metadata, kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.CreateACLs, kmsg.DeleteACLs,
	kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs, kmsg.AlterClientQuotas, kmsg.AlterUserSCRAMCredentials, kmsg.InitProducerID}

// Forwarded answers a request that a follower has forwarded. Errors: log.ErrNotLeader, Invalid.
func (s *Server) Forwarded(ctx context.Context, message []byte) ([]byte, error) {
	var e envelope
	if json.Unmarshal(message, &e) != nil || !e.isSupported() {
		return nil, errs.New(errs.Invalid, "kafka: this release does not support the forwarded request")
	}
	if s.options.Cluster == nil || !s.options.leads() {
		return nil, log.ErrNotLeader
	}
	r := &request{key: e.Key, version: e.Version, body: e.Body, principal: e.Principal, forwarded: true, conn: &conn{server: s, net: forwardedConn{address: e.Address}}}
	finish, err := apis[e.Key].begin(s, ctx, r)
	if err != nil {
		return nil, err
	}
	a, err := finish(ctx)
	if err != nil {
		return nil, err
	}
	a.response.SetVersion(e.Version)
	return a.response.AppendTo(nil), nil
}

// isSupported reports whether this release accepts the request from a follower, in the version that the client has used.
func (e *envelope) isSupported() bool {
	return slices.Contains(forwardable, kmsg.Key(e.Key)) && e.Version >= apis[e.Key].min && e.Version <= apis[e.Key].max
}

// createOnLeader has the leader create a topic whose metadata a follower was asked for.
func (s *Server) createOnLeader(ctx context.Context, r *request, name string) (log.Topic, error) {
	q := kmsg.NewPtrMetadataRequest()
	q.Version, q.AllowAutoTopicCreation, q.Topics = apis[q.Key()].max, true, []kmsg.MetadataRequestTopic{{Topic: &name}}
	if role, _ := s.options.Cluster.Role(); role.Leader.ID != 0 {
		if a, err := s.forward(ctx, r, q); err == nil {
			if topics := a.(*kmsg.MetadataResponse).Topics; len(topics) == 1 && topics[0].ErrorCode != 0 {
				return log.Topic{}, kerr.ErrorForCode(topics[0].ErrorCode)
			}
		}
	}
	if topic, ok := s.log.Topic(name); ok {
		return topic, nil
	}
	return log.Topic{}, kerr.LeaderNotAvailable
}

// redirectShareFetch names the leader for each partition.
func (s *Server) redirectShareFetch(r *request, q *kmsg.ShareFetchRequest) kmsg.Response {
	a, l := kmsg.NewPtrShareFetchResponse(), s.layout(r.conn)
	for _, want := range q.Topics {
		t := kmsg.ShareFetchResponseTopic{TopicID: want.TopicID}
		for _, p := range want.Partitions {
			one := kmsg.NewShareFetchResponseTopicPartition()
			one.Partition, one.ErrorCode, one.Records = p.Partition, kerr.NotLeaderForPartition.Code, []byte{}
			if len(p.AcknowledgementBatches) > 0 {
				one.AcknowledgeErrorCode = one.ErrorCode
			}
			one.CurrentLeader.LeaderID, one.CurrentLeader.LeaderEpoch = l.leader.id, l.epoch
			t.Partitions = append(t.Partitions, one)
		}
		a.Topics = append(a.Topics, t)
	}
	if l.leader.id != noNode {
		a.NodeEndpoints = []kmsg.ShareFetchResponseNodeEndpoint{{NodeID: l.leader.id, Host: l.leader.host, Port: l.leader.port}}
	}
	return a
}

func (s *Server) redirectShareAcknowledge(r *request, q *kmsg.ShareAcknowledgeRequest) kmsg.Response {
	a, l := kmsg.NewPtrShareAcknowledgeResponse(), s.layout(r.conn)
	for _, want := range q.Topics {
		t := kmsg.ShareAcknowledgeResponseTopic{TopicID: want.TopicID}
		for _, p := range want.Partitions {
			one := kmsg.NewShareAcknowledgeResponseTopicPartition()
			one.Partition, one.ErrorCode = p.Partition, kerr.NotLeaderForPartition.Code
			one.CurrentLeader.LeaderID, one.CurrentLeader.LeaderEpoch = l.leader.id, l.epoch
			t.Partitions = append(t.Partitions, one)
		}
		a.Topics = append(a.Topics, t)
	}
	if l.leader.id != noNode {
		a.NodeEndpoints = []kmsg.ShareAcknowledgeResponseNodeEndpoint{{NodeID: l.leader.id, Host: l.leader.host, Port: l.leader.port}}
	}
	return a
}
