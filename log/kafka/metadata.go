package kafka

import (
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// metadata lists the brokers and topics. The cluster's leader is the leader of every partition.
func (s *Server) metadata(ctx context.Context, r *request, q *kmsg.MetadataRequest) answer {
	a := kmsg.NewPtrMetadataResponse()
	l := s.layout(r.conn)
	for _, e := range l.brokers {
		broker := kmsg.NewMetadataResponseBroker()
		broker.NodeID, broker.Host, broker.Port = e.id, e.host, e.port
		a.Brokers = append(a.Brokers, broker)
	}
	a.ClusterID, a.ControllerID = &s.options.ClusterID, s.controller(&l)
	// A null list asks for all topics, and in version 0 so does an empty list (KIP-4).
	if q.Topics == nil || (r.version == 0 && len(q.Topics) == 0) {
		for _, t := range s.log.Topics() {
			if s.mayTopic(r, t.Name) {
				a.Topics = append(a.Topics, l.describeTopic(t))
			}
		}
		s.addAuthorizedOperations(r, q, a)
		return answer{response: a}
	}
	mayCreate := s.brokerSetting(autoCreate) == "true" && (r.version < 4 || q.AllowAutoTopicCreation)
	q.Topics = unique(q.Topics, func(t kmsg.MetadataRequestTopic) [2]string {
		return [2]string{stringOrEmpty(t.Topic), string(t.TopicID[:])}
	})
	byID := slices.ContainsFunc(q.Topics, func(t kmsg.MetadataRequestTopic) bool { return t.Topic == nil || t.TopicID != log.TopicID{} })
	for i := range q.Topics {
		if byID && r.version < 12 { // versions 10 and 11 have a field for the id, but do not support it
			refused := kmsg.NewMetadataResponseTopic()
			refused.Topic, refused.TopicID, refused.ErrorCode = kmsg.StringPtr(stringOrEmpty(q.Topics[i].Topic)), q.Topics[i].TopicID, kerr.InvalidRequest.Code
			a.Topics = append(a.Topics, refused)
			continue
		}
		a.Topics = append(a.Topics, s.topicMetadata(ctx, r, &l, &q.Topics[i], mayCreate))
	}
	s.addAuthorizedOperations(r, q, a)
	return answer{response: a}
}

func (s *Server) topicMetadata(ctx context.Context, r *request, l *layout, want *kmsg.MetadataRequestTopic, mayCreate bool) kmsg.MetadataResponseTopic {
	missing := kmsg.NewMetadataResponseTopic()
	missing.TopicID = want.TopicID
	if want.Topic == nil || want.TopicID != (log.TopicID{}) {
		topic, ok, missingCode := s.topicByID(r, log.TopicID(want.TopicID))
		if ok {
			return l.describeTopic(topic)
		}
		missing.ErrorCode = missingCode
		return missing
	}
	missing.Topic = want.Topic
	topic, ok, missingCode := s.topic(r, *want.Topic)
	switch {
	case ok:
		return l.describeTopic(topic)
	case missingCode == kerr.TopicAuthorizationFailed.Code, mayCreate && !s.mayCreate(r, *want.Topic):
		missing.ErrorCode = kerr.TopicAuthorizationFailed.Code
		return missing
	}
	if err := s.options.checkTopicName(*want.Topic); err != nil {
		missing.ErrorCode = errorCode(err)
		return missing
	}
	if !mayCreate {
		missing.ErrorCode = kerr.UnknownTopicOrPartition.Code
		return missing
	}
	topic, err := s.autoCreateTopic(ctx, r, *want.Topic)
	if err != nil {
		missing.ErrorCode = errorCode(err)
		return missing
	}
	return l.describeTopic(topic)
}

// autoCreateTopic creates a topic for a client that has only asked for its metadata.
func (s *Server) autoCreateTopic(ctx context.Context, r *request, name string) (log.Topic, error) {
	if !r.forwarded && !s.options.leads() {
		return s.createOnLeader(ctx, r, name)
	}
	// If a CreateTopics for this name was refused, the topic gets that request's valid settings instead of the defaults.
	config := maps.Clone(s.refusedTopics.settings(name))
	topic, err := s.options.Catalog.CreateTopic(ctx, name, int32(s.brokerNumber(numPartitions)), config)
	if err == nil {
		s.refusedTopics.forget(name)
	}
	if other, ok := s.log.Topic(name); ok && errs.Is(err, errs.Exists) {
		return other, nil // another request has created the topic first
	}
	if errors.Is(err, log.ErrNotLeader) || errors.Is(err, log.ErrUndecided) {
		err = kerr.LeaderNotAvailable
	}
	return topic, err
}

// unique removes repeated elements from a request's list, in place. Otherwise a small request could ask for an answer as large as memory.
func unique[T any, K comparable](list []T, key func(T) K) []T {
	seen := make(map[K]bool, min(len(list), 1000))
	return slices.DeleteFunc(list, func(one T) bool {
		k := key(one)
		again := seen[k]
		seen[k] = true
		return again
	})
}

func itself(name string) string { return name }

// addAuthorizedOperations adds the operations that the client is authorized for to the response, if the client has asked for them (KIP-430).
func (s *Server) addAuthorizedOperations(r *request, q *kmsg.MetadataRequest, a *kmsg.MetadataResponse) {
	if q.IncludeClusterAuthorizedOperations {
		a.AuthorizedOperations = s.clusterOperations(r)
	}
	for i := range a.Topics {
		if t := &a.Topics[i]; q.IncludeTopicAuthorizedOperations && t.Topic != nil && t.ErrorCode != kerr.TopicAuthorizationFailed.Code {
			t.AuthorizedOperations = s.authorizedOperations(r, access.Topic, *t.Topic)
		}
	}
}

func (l *layout) describeTopic(t log.Topic) kmsg.MetadataResponseTopic {
	m := kmsg.NewMetadataResponseTopic()
	m.Topic, m.TopicID, m.IsInternal = &t.Name, t.ID, t.Internal
	m.Partitions = make([]kmsg.MetadataResponseTopicPartition, t.Partitions)
	for i := range m.Partitions {
		p := kmsg.NewMetadataResponseTopicPartition()
		p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR, p.OfflineReplicas = int32(i), l.leader.id, l.epoch, l.replicas, l.inSync, l.offline
		if l.leader.id == noNode {
			p.ErrorCode = kerr.LeaderNotAvailable.Code
		}
		m.Partitions[i] = p
	}
	return m
}

var topicName = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)

func validTopicName(name string) bool {
	return topicName.MatchString(name) && name != "." && name != ".."
}

// checkTopicName refuses names that Kafka refuses, and those of internal topics.
func (o *Options) checkTopicName(name string) error {
	switch {
	case !validTopicName(name):
		return &codedError{kerr.InvalidTopicException, "a topic name must have 1 to 249 characters of a-z, A-Z, 0-9, '.', '_' and '-'"}
	case log.IsInternalTopic(name):
		return &codedError{kerr.InvalidTopicException, "the name " + name + " is reserved for the server"}
	}
	return nil
}
