package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// describeShareGroupOffsets returns the start offset and lag of share groups in the named partitions, or in all their partitions if none is
// named.
func (s *Server) describeShareGroupOffsets(_ context.Context, r *request, q *kmsg.DescribeShareGroupOffsetsRequest) answer {
	a := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
	for _, want := range q.Groups {
		g := kmsg.NewDescribeShareGroupOffsetsResponseGroup()
		g.GroupID = want.GroupID
		if err := s.checkGroupAccess(r, want.GroupID); err != nil {
			g.ErrorCode, g.ErrorMessage = errorCode(err), message(err)
			a.Groups = append(a.Groups, g)
			continue
		}
		places := map[log.Partition]shareOffset{}
		all := map[log.TopicID][]int32{}
		for _, o := range s.shares.offsets(want.GroupID) {
			places[o.partition] = o
			all[o.partition.Topic] = append(all[o.partition.Topic], o.partition.Index)
		}
		if want.Topics == nil {
			for id, partitions := range all {
				if topic, ok, _ := s.topicByID(r, id); ok {
					want.Topics = append(want.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topic.Name, Partitions: partitions})
				}
			}
		}
		for _, t := range want.Topics {
			g.Topics = append(g.Topics, s.shareGroupOffsets(r, t, places))
		}
		a.Groups = append(a.Groups, g)
	}
	return answer{response: a}
}

func (s *Server) shareGroupOffsets(r *request, want kmsg.DescribeShareGroupOffsetsRequestGroupTopic, places map[log.Partition]shareOffset) kmsg.DescribeShareGroupOffsetsResponseGroupTopic {
	t := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopic()
	topic, err := s.findTopic(r, want.Topic)
	t.Topic, t.TopicID = want.Topic, topic.ID
	for _, index := range want.Partitions {
		p := kmsg.NewDescribeShareGroupOffsetsResponseGroupTopicPartition()
		p.Partition, p.StartOffset, p.Lag = index, -1, -1
		if o, ok := places[log.Partition{Topic: topic.ID, Index: index}]; ok {
			p.StartOffset, p.Lag, p.LeaderEpoch = o.start, o.lag, s.log.LeaderEpoch()
		}
		p.ErrorCode, p.ErrorMessage = errorCode(err), message(err)
		t.Partitions = append(t.Partitions, p)
	}
	return t
}
