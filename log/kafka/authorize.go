package kafka

import (
	"net"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/group"
	"github.com/miracledb/miracledb/log/record"
)

// This file authorizes requests by ACLs, as Kafka does. The table rules has the operations that each API key requires. rejectionResponse rejects a
// whole request before its handler runs. The handlers check single topics and groups with mayTopic, mayGroup and the like.

// rule is the operation that the sender of a request must be allowed on each topic, group and transactional id that the request names, and
// on the cluster (see KafkaApis.scala). A zero operation requires nothing.
type rule struct {
	topic, group, txn, cluster access.Operation
}

// rules has the required operations of every API key that is served. A few checks go beyond the table. InitProducerId without a
// transactional id requires IdempotentWrite, or Write on any topic. Creating a topic requires Create, and dropping it Delete, on the topic
// or the cluster. A broker's settings require the same operation on the cluster as a topic's settings do on the topic. Lists omit what the
// client may not describe. The keys 32, 33 and 44 are DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.
var rules = map[int16]rule{
	produceKey:          {topic: access.Write, txn: access.Write},
	fetchKey:            {topic: access.Read},
	2:                   {topic: access.Describe},                           // ListOffsets
	3:                   {topic: access.Describe},                           // Metadata
	8:                   {group: access.Read, topic: access.Read},           // OffsetCommit
	9:                   {group: access.Describe, topic: access.Describe},   // OffsetFetch
	10:                  {group: access.Describe, txn: access.Describe},     // FindCoordinator
	11:                  {group: access.Read},                               // JoinGroup
	12:                  {group: access.Read},                               // Heartbeat
	13:                  {group: access.Read},                               // LeaveGroup
	14:                  {group: access.Read},                               // SyncGroup
	15:                  {group: access.Describe},                           // DescribeGroups
	16:                  {group: access.Describe, cluster: access.Describe}, // ListGroups: either suffices
	saslHandshakeKey:    {},
	apiVersionsKey:      {},
	19:                  {topic: access.Create},                                      // CreateTopics
	20:                  {topic: access.Describe},                                    // DeleteTopics
	21:                  {topic: access.Delete},                                      // DeleteRecords
	22:                  {txn: access.Write, cluster: access.IdempotentWrite},        // InitProducerId: txn if it has an id, else cluster
	23:                  {topic: access.Describe, cluster: access.ClusterAction},     // OffsetForLeaderEpoch: either
	24:                  {txn: access.Write, topic: access.Write},                    // AddPartitionsToTxn
	25:                  {txn: access.Write, group: access.Read},                     // AddOffsetsToTxn
	26:                  {txn: access.Write},                                         // EndTxn
	28:                  {txn: access.Write, group: access.Read, topic: access.Read}, // TxnOffsetCommit
	29:                  {cluster: access.Describe},                                  // DescribeAcls
	30:                  {cluster: access.Alter},                                     // CreateAcls
	31:                  {cluster: access.Alter},                                     // DeleteAcls
	32:                  {topic: access.DescribeConfigs, group: access.DescribeConfigs, cluster: access.DescribeConfigs},
	33:                  {topic: access.AlterConfigs, cluster: access.AlterConfigs},
	35:                  {cluster: access.Describe}, // DescribeLogDirs
	saslAuthenticateKey: {},
	37:                  {topic: access.Alter},   // CreatePartitions
	42:                  {group: access.Delete},  // DeleteGroups
	43:                  {cluster: access.Alter}, // ElectLeaders
	44:                  {topic: access.AlterConfigs, group: access.AlterConfigs, cluster: access.AlterConfigs},
	46:                  {cluster: access.Describe},                                // ListPartitionReassignments
	47:                  {group: access.Delete, topic: access.Read},                // OffsetDelete
	48:                  {cluster: access.DescribeConfigs},                         // DescribeClientQuotas
	49:                  {cluster: access.AlterConfigs},                            // AlterClientQuotas
	50:                  {cluster: access.Describe},                                // DescribeUserScramCredentials
	51:                  {cluster: access.Alter},                                   // AlterUserScramCredentials
	55:                  {cluster: access.Describe},                                // DescribeQuorum
	60:                  {},                                                        // DescribeCluster
	61:                  {topic: access.Read},                                      // DescribeProducers
	65:                  {txn: access.Describe, topic: access.Describe},            // DescribeTransactions
	66:                  {txn: access.Describe},                                    // ListTransactions
	68:                  {group: access.Read, topic: access.Describe},              // ConsumerGroupHeartbeat
	69:                  {group: access.Describe},                                  // ConsumerGroupDescribe
	74:                  {cluster: access.DescribeConfigs, topic: access.Describe}, // ListConfigResources
	76:                  {group: access.Read, topic: access.Describe},              // ShareGroupHeartbeat
	77:                  {group: access.Describe},                                  // ShareGroupDescribe
	shareFetchKey:       {group: access.Read, topic: access.Read},
	79:                  {group: access.Read, topic: access.Read},         // ShareAcknowledge
	90:                  {group: access.Describe, topic: access.Describe}, // DescribeShareGroupOffsets
	91:                  {group: access.Read, topic: access.Read},         // AlterShareGroupOffsets
	92:                  {group: access.Delete, topic: access.Read},       // DeleteShareGroupOffsets
}

// may reports whether the sender of a request may perform an operation on a resource.
func (s *Server) may(r *request, op access.Operation, kind access.Resource, name string) bool {
	return op == 0 || s.access.Current().May(s.policy(), r.principal, r.conn.host(), op, kind, name)
}

// policy returns the rules that apply in addition to the ACLs. By default, a resource without ACLs is open to everyone as long as
// authentication is not required, and closed once it is.
func (s *Server) policy() access.Policy {
	p := access.Policy{Super: s.options.SuperUsers, Everyone: !s.mustAuthenticate(), Judge: s.options.Judge}
	if s.options.EveryoneWithoutACL != nil {
		p.Everyone = *s.options.EveryoneWithoutACL
	}
	return p
}

// screen returns what the sender's reads of a topic must pass, or nil if the ACLs alone let it read.
func (s *Server) screen(r *request, id log.TopicID) record.Screen {
	if s.options.Screen == nil {
		return nil
	}
	topic, _ := s.log.TopicByID(id)
	withoutGrants := s.policy()
	withoutGrants.Judge = nil
	if s.access.Current().May(withoutGrants, r.principal, r.conn.host(), access.Read, access.Topic, topic.Name) {
		return nil
	}
	return s.options.Screen(r.principal, id)
}

// aclSnapshot is a snapshot of the ACLs and the policy.
type aclSnapshot struct {
	snapshot *access.Snapshot
	policy   access.Policy
}

func (s *Server) aclSnapshot() aclSnapshot { return aclSnapshot{s.access.Current(), s.policy()} }

// same reports whether two snapshots allow the same operations. It need not compare the super users, which never change.
func (r aclSnapshot) same(o aclSnapshot) bool {
	return r.snapshot == o.snapshot && r.policy.Everyone == o.policy.Everyone
}

// mayDescribe reports whether a member of a group may see a topic.
func (r aclSnapshot) mayDescribe(who group.Viewer, topic string) bool {
	return r.snapshot.May(r.policy, access.Principal(who.Principal), who.Host, access.Describe, access.Topic, topic)
}

func (s *Server) mayTopic(r *request, name string) bool {
	return s.may(r, rules[r.key].topic, access.Topic, name)
}

func (s *Server) mayGroup(r *request, name string) bool {
	return s.may(r, rules[r.key].group, access.Group, name)
}

func (s *Server) mayTxn(r *request, id string) bool {
	return s.may(r, rules[r.key].txn, access.Transactional, id)
}

func (s *Server) mayCluster(r *request) bool {
	return s.may(r, rules[r.key].cluster, access.Cluster, access.ClusterName)
}

// topic finds a topic by name, if the sender may perform the request's operation on it. If known is false, missingCode is the error code for the
// response. An unauthorized sender does not learn whether the topic exists.
func (s *Server) topic(r *request, name string) (topic log.Topic, known bool, missingCode int16) {
	if !s.mayTopic(r, name) {
		return log.Topic{}, false, kerr.TopicAuthorizationFailed.Code
	}
	topic, known = s.log.Topic(name)
	return topic, known, kerr.UnknownTopicOrPartition.Code
}

// topicByID is like topic, but finds the topic by id. Ids are too large to be guessed, so an unauthorized sender may learn that the id
// exists. It does not learn the topic's name.
func (s *Server) topicByID(r *request, id log.TopicID) (topic log.Topic, known bool, missingCode int16) {
	topic, known = s.log.TopicByID(id)
	if known && !s.mayTopic(r, topic.Name) {
		return log.Topic{}, false, kerr.TopicAuthorizationFailed.Code
	}
	return topic, known, kerr.UnknownTopicID.Code
}

// mayCreate reports whether the sender may make a topic.
func (s *Server) mayCreate(r *request, name string) bool {
	return s.may(r, access.Create, access.Cluster, access.ClusterName) || s.may(r, access.Create, access.Topic, name)
}

// mayDelete reports whether the sender may drop a topic. That takes Delete on the topic or on the cluster. An ACL with All on the cluster
// grants the latter.
func (s *Server) mayDelete(r *request, name string) bool {
	if s.may(r, access.Delete, access.Cluster, access.ClusterName) {
		return true
	}
	return s.mayTopic(r, name) && s.may(r, access.Delete, access.Topic, name)
}

// authorizedOperations returns the operations that the sender may perform on a resource, as a bit set (KIP-430).
func (s *Server) authorizedOperations(r *request, kind access.Resource, name string) int32 {
	set := int32(0)
	for _, op := range access.Operations[kind] {
		if s.may(r, op, kind, name) {
			set |= 1 << op
		}
	}
	return set
}

// clusterOperations is authorizedOperations for the cluster. It is empty if the sender may not describe the cluster.
func (s *Server) clusterOperations(r *request) int32 {
	if !s.may(r, access.Describe, access.Cluster, access.ClusterName) {
		return 0
	}
	return s.authorizedOperations(r, access.Cluster, access.ClusterName)
}

// rejectionResponse returns the error response for a request that is rejected as a whole, or nil if the request may proceed. The request's handler
// rejects single topics and groups itself.
func (s *Server) rejectionResponse(r *request, q kmsg.Request) kmsg.Response {
	code, text := s.rejectionCode(r, q)
	if code == 0 {
		return nil
	}
	a := q.ResponseKind()
	switch a := a.(type) {
	case *kmsg.JoinGroupResponse:
		a.ErrorCode, a.Generation = code, -1
	case *kmsg.SyncGroupResponse:
		a.ErrorCode = code
	case *kmsg.HeartbeatResponse:
		a.ErrorCode = code
	case *kmsg.LeaveGroupResponse:
		a.ErrorCode = code
	case *kmsg.ConsumerGroupHeartbeatResponse:
		a.ErrorCode, a.ErrorMessage = code, text
	case *kmsg.ShareGroupHeartbeatResponse:
		a.ErrorCode, a.ErrorMessage = code, text
	case *kmsg.AlterShareGroupOffsetsResponse:
		a.ErrorCode, a.ErrorMessage = code, text
	case *kmsg.DeleteShareGroupOffsetsResponse:
		a.ErrorCode, a.ErrorMessage = code, text
	case *kmsg.ShareFetchResponse:
		a.ErrorCode, a.ErrorMessage = code, text
	case *kmsg.ShareAcknowledgeResponse:
		a.ErrorCode, a.ErrorMessage = code, text
	case *kmsg.OffsetCommitResponse:
		refuseCommit(q.(*kmsg.OffsetCommitRequest), a, code)
	case *kmsg.OffsetDeleteResponse:
		a.ErrorCode = code
	case *kmsg.InitProducerIDResponse:
		a.ErrorCode, a.ProducerID, a.ProducerEpoch = code, -1, -1
	case *kmsg.AddPartitionsToTxnResponse:
		refusePartitions(q.(*kmsg.AddPartitionsToTxnRequest), a, code)
	case *kmsg.AddOffsetsToTxnResponse:
		a.ErrorCode = code
	case *kmsg.EndTxnResponse:
		a.ErrorCode, a.ProducerID, a.ProducerEpoch = code, -1, -1
	case *kmsg.TxnOffsetCommitResponse:
		refuseTxnCommit(q.(*kmsg.TxnOffsetCommitRequest), a, code)
	case *kmsg.DescribeACLsResponse:
		a.ErrorCode, a.ErrorMessage = code, text
	case *kmsg.CreateACLsResponse:
		for range q.(*kmsg.CreateACLsRequest).Creations {
			a.Results = append(a.Results, kmsg.CreateACLsResponseResult{ErrorCode: code, ErrorMessage: text})
		}
	case *kmsg.DeleteACLsResponse:
		for range q.(*kmsg.DeleteACLsRequest).Filters {
			a.Results = append(a.Results, kmsg.DeleteACLsResponseResult{ErrorCode: code, ErrorMessage: text})
		}
	case *kmsg.ElectLeadersResponse:
		refuseElection(q.(*kmsg.ElectLeadersRequest), a, code, text)
	case *kmsg.DescribeLogDirsResponse:
		a.ErrorCode = code
	case *kmsg.DescribeClientQuotasResponse:
		a.ErrorCode, a.ErrorMessage = code, text
	case *kmsg.AlterClientQuotasResponse:
		for _, e := range q.(*kmsg.AlterClientQuotasRequest).Entries {
			one := kmsg.AlterClientQuotasResponseEntry{ErrorCode: code, ErrorMessage: text}
			for _, part := range e.Entity {
				one.Entity = append(one.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: part.Type, Name: part.Name})
			}
			a.Entries = append(a.Entries, one)
		}
	case *kmsg.DescribeUserSCRAMCredentialsResponse:
		a.ErrorCode, a.ErrorMessage = code, text
		for _, u := range q.(*kmsg.DescribeUserSCRAMCredentialsRequest).Users {
			a.Results = append(a.Results, kmsg.DescribeUserSCRAMCredentialsResponseResult{User: u.Name, ErrorCode: code, ErrorMessage: text})
		}
	case *kmsg.AlterUserSCRAMCredentialsResponse:
		refuseUsers(q.(*kmsg.AlterUserSCRAMCredentialsRequest), a, code, text)
	}
	return a
}

// rejectionCode returns the error code with which a whole request is rejected, or 0. Either the sender is not authorized, or this node is not the
// coordinator.
func (s *Server) rejectionCode(r *request, q kmsg.Request) (code int16, why *string) {
	group := func(name string) int16 { return errorCode(s.checkGroupAccess(r, name)) }
	subscriber := func(name string, topics []string) int16 {
		code := group(name)
		for _, topic := range topics {
			if code == 0 && !s.mayTopic(r, topic) {
				code = kerr.TopicAuthorizationFailed.Code
			}
		}
		return code
	}
	txn := func(id string) int16 { return errorCode(s.checkTxnAccess(r, id)) }
	switch q := q.(type) {
	case *kmsg.JoinGroupRequest:
		code = group(q.Group)
	case *kmsg.SyncGroupRequest:
		code = group(q.Group)
	case *kmsg.HeartbeatRequest:
		code = group(q.Group)
	case *kmsg.LeaveGroupRequest:
		code = group(q.Group)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		code = subscriber(q.Group, q.SubscribedTopicNames)
	case *kmsg.ShareGroupHeartbeatRequest:
		code = subscriber(q.GroupID, q.SubscribedTopicNames)
	case *kmsg.AlterShareGroupOffsetsRequest:
		code = group(q.GroupID)
	case *kmsg.DeleteShareGroupOffsetsRequest:
		code = group(q.GroupID)
	case *kmsg.ShareFetchRequest:
		code = group(stringOrEmpty(q.GroupID))
	case *kmsg.ShareAcknowledgeRequest:
		code = group(stringOrEmpty(q.GroupID))
	case *kmsg.OffsetCommitRequest:
		code = group(q.Group)
	case *kmsg.OffsetDeleteRequest:
		code = group(q.Group)
	case *kmsg.InitProducerIDRequest:
		if q.TransactionalID != nil {
			code = txn(*q.TransactionalID)
		} else if !s.mayCluster(r) && !s.access.Current().MayAny(s.policy(), r.principal, r.conn.host(), access.Write, access.Topic) {
			code = kerr.ClusterAuthorizationFailed.Code
		}
	case *kmsg.AddPartitionsToTxnRequest:
		code = txn(q.TransactionalID)
	case *kmsg.EndTxnRequest:
		code = txn(q.TransactionalID)
	case *kmsg.AddOffsetsToTxnRequest:
		if code = txn(q.TransactionalID); code == 0 {
			code = group(q.Group)
		}
	case *kmsg.TxnOffsetCommitRequest:
		if code = txn(q.TransactionalID); code == 0 {
			code = group(q.Group)
		}
	case *kmsg.DescribeACLsRequest, *kmsg.CreateACLsRequest, *kmsg.DeleteACLsRequest, *kmsg.DescribeLogDirsRequest, *kmsg.ElectLeadersRequest,
		*kmsg.DescribeClientQuotasRequest, *kmsg.AlterClientQuotasRequest,
		*kmsg.DescribeUserSCRAMCredentialsRequest, *kmsg.AlterUserSCRAMCredentialsRequest:
		if !s.mayCluster(r) {
			code = kerr.ClusterAuthorizationFailed.Code
		}
	}
	if code != 0 {
		why = message(kerr.ErrorForCode(code))
	}
	return code, why
}

func refuseCommit(q *kmsg.OffsetCommitRequest, a *kmsg.OffsetCommitResponse, code int16) {
	for _, t := range q.Topics {
		topic := kmsg.OffsetCommitResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		a.Topics = append(a.Topics, topic)
	}
}

func refuseTxnCommit(q *kmsg.TxnOffsetCommitRequest, a *kmsg.TxnOffsetCommitResponse, code int16) {
	for _, t := range q.Topics {
		topic := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		a.Topics = append(a.Topics, topic)
	}
}

func refusePartitions(q *kmsg.AddPartitionsToTxnRequest, a *kmsg.AddPartitionsToTxnResponse, code int16) {
	for _, t := range q.Topics {
		topic := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p, ErrorCode: code})
		}
		a.Topics = append(a.Topics, topic)
	}
}

func refuseUsers(q *kmsg.AlterUserSCRAMCredentialsRequest, a *kmsg.AlterUserSCRAMCredentialsResponse, code int16, text *string) {
	seen := map[string]bool{}
	add := func(user string) {
		if !seen[user] {
			a.Results = append(a.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{User: user, ErrorCode: code, ErrorMessage: text})
		}
		seen[user] = true
	}
	for _, d := range q.Deletions {
		add(d.Name)
	}
	for _, u := range q.Upsertions {
		add(u.Name)
	}
}

// host is the client's address, as ACLs name it.
func (c *conn) host() string {
	host, _, err := net.SplitHostPort(c.net.RemoteAddr().String())
	if err != nil {
		return c.net.RemoteAddr().String()
	}
	return host
}

// auditKinds maps the API keys that change definitions, grants or settings to the kind of their audit event (access.Event).
var auditKinds = map[int16]string{
	int16(kmsg.CreateTopics): "definition", int16(kmsg.DeleteTopics): "definition", int16(kmsg.CreatePartitions): "definition",
	int16(kmsg.CreateACLs): "grant", int16(kmsg.DeleteACLs): "grant", int16(kmsg.AlterUserSCRAMCredentials): "definition",
	int16(kmsg.AlterConfigs): "setting", int16(kmsg.IncrementalAlterConfigs): "setting", int16(kmsg.AlterClientQuotas): "setting",
}

// audit records an audit event for a request that may have changed something, unless its handler has done so.
func (s *Server) audit(r *request) {
	if kind := auditKinds[r.key]; kind != "" && !r.isAudited {
		s.auditAs(r, kind, kmsg.NameForKey(r.key))
	}
}

func (s *Server) auditAs(r *request, kind, detail string) {
	if s.options.Gate != nil {
		s.options.Gate.Note(access.Event{Kind: kind, Role: strings.TrimPrefix(string(r.principal), "User:"), Listener: ListenerName,
			Address: access.AddressOf(r.conn.net.RemoteAddr()).Unmap().String(), Detail: detail})
	}
}
