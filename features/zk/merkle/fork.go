package merkle

import (
	"context"
	"encoding/json"

	"github.com/miracledb/miracledb/log"
)

// Handover has the trees of a restored log at that log's end, for a log that continues it at later offsets.
type Handover map[log.TopicID]map[int32]base

// HandOver hashes all records of a log that has stopped growing. It leaves out the topics whose trees cannot grow, which sign nothing afterwards.
func (s *Store) HandOver(ctx context.Context) (Handover, error) {
	h := Handover{}
	for _, id := range treesOf(s.Log.Properties()) {
		t, exists := s.Log.TopicByID(id)
		bases, err := basesOf(s.Log.Properties(), id)
		for index := range bases {
			if !exists || err != nil {
				break
			}
			err = s.grown(ctx, t, index, func(tree *Tree) error {
				bases[index] = base{Records: tree.head.Records, Root: tree.head.Root}
				return nil
			})
		}
		if exists && err == nil {
			h[id] = bases
		}
	}
	return h, ctx.Err()
}

// Properties returns the changes by which the trees of a topic go on from the first offsets of its partitions in the new log.
func (h Handover) Properties(topic log.TopicID, firsts map[int32]int64) map[string][]byte {
	bases, ok := h[topic]
	if !ok {
		return nil
	}
	for index, b := range bases {
		bases[index] = base{Records: b.Records, Root: b.Root, First: firsts[index]}
	}
	encoded, _ := json.Marshal(bases) // numbers and hashes
	return map[string][]byte{treeProperty + topic.String(): encoded}
}
