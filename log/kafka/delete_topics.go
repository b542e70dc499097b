package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// deleteTopics drops topics by name, or by id from version 6 on (KIP-516).
func (s *Server) deleteTopics(ctx context.Context, r *request, q *kmsg.DeleteTopicsRequest) answer {
	a := kmsg.NewPtrDeleteTopicsResponse()
	for i := range q.TopicNames {
		name := q.TopicNames[i]
		q.Topics = append(q.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	for i := range q.Topics {
		t := kmsg.NewDeleteTopicsResponseTopic()
		t.Topic, t.TopicID = q.Topics[i].Topic, q.Topics[i].TopicID
		topic, shown, err := s.findTopicToDelete(r, t.Topic, log.TopicID(t.TopicID))
		if shown {
			t.Topic, t.TopicID = &topic.Name, topic.ID
		}
		if err == nil {
			switch {
			case topic.Internal:
				err = &codedError{kerr.InvalidTopicException, "topic " + topic.Name + " is internal"}
			case topic.Name == log.SchemasTopic:
				err = &codedError{kerr.TopicDeletionDisabled, "topic " + topic.Name + " defines the records of other topics: delete schemas through the registry"}
			default:
				err = s.options.Catalog.DropTopic(ctx, topic)
			}
		}
		if err != nil {
			t.ErrorCode, t.ErrorMessage = errorCode(err), message(err)
		}
		a.Topics = append(a.Topics, t)
	}
	return answer{response: a}
}

// findTopicToDelete finds a topic that the sender may drop, by name, or by id if name is nil. shown reports whether the response may reveal the
// topic's name and id, which requires that the sender may describe or drop it.
func (s *Server) findTopicToDelete(r *request, name *string, id log.TopicID) (topic log.Topic, shown bool, err error) {
	known := false
	if name == nil {
		if topic, known = s.log.TopicByID(id); !known {
			return topic, false, kerr.UnknownTopicID
		}
		name, shown = &topic.Name, true
	} else {
		topic, known = s.log.Topic(*name)
	}
	switch may := s.mayDelete(r, *name); {
	case !may && !s.mayTopic(r, *name):
		return topic, false, kerr.TopicAuthorizationFailed
	case !known:
		return topic, false, kerr.UnknownTopicOrPartition
	case !may:
		return topic, shown, kerr.TopicAuthorizationFailed
	}
	return topic, true, nil
}

// findTopic is like Server.topic, but returns an error instead of a code.
func (s *Server) findTopic(r *request, name string) (log.Topic, error) {
	topic, ok, missingCode := s.topic(r, name)
	if !ok {
		return topic, kerr.ErrorForCode(missingCode)
	}
	return topic, nil
}
