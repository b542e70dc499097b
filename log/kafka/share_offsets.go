package kafka

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/group"
)

// This file lets administrators read, reset and delete the offsets of share groups. A share-partition is the state of one group in one
// partition: its start offset, and which later records are locked or finished.

// shareOffset is a share group's progress in a partition: its start offset, and the number of records that are not finished yet.
type shareOffset struct {
	partition  log.Partition
	start, lag int64
}

// offsets returns the progress of a group in each of its partitions, sorted by topic id and partition.
func (s *shareCoordinator) offsets(name string) []shareOffset {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []shareOffset
	for partition, p := range s.mu.partitions[name] {
		if b, err := s.log.Bounds(partition); err == nil { // otherwise the topic has been dropped
			start := max(p.Start(), b.Start)
			out = append(out, shareOffset{partition, start, max(0, b.End-start-p.Done())})
		}
	}
	slices.SortFunc(out, func(a, b shareOffset) int {
		return cmp.Or(bytes.Compare(a.partition.Topic[:], b.partition.Topic[:]), cmp.Compare(a.partition.Index, b.partition.Index))
	})
	return out
}

// checkCanSetOffsets returns an error unless a group's offsets may be changed: it must be a share group without members, or not exist yet.
func (s *shareCoordinator) checkCanSetOffsets(name string) error {
	switch d := s.coordinator.describe(name); {
	case name == "" || len(name) > maxGroupName:
		return kerr.InvalidGroupID
	case d.State == group.Dead:
		return nil
	case d.Type != group.Share:
		return &codedError{kerr.GroupIDNotFound, "group " + name + " is a " + string(d.Type) + " group"}
	case d.State != group.Empty:
		return kerr.NonEmptyGroup
	}
	return nil
}

// checkLimits returns an error if that many further share-partitions, or a new group, would exceed the server's limits.
func (s *shareCoordinator) checkLimits(name string, places int) error {
	full := s.coordinator.describe(name).State == group.Dead && s.coordinator.isFull()
	s.mu.Lock()
	defer s.mu.Unlock()
	if full || s.mu.count+places > maxSharePartitions {
		return &codedError{kerr.InvalidRequest, "there are too many groups, or they are in too many partitions"}
	}
	return nil
}

// setOffsets durably sets the offsets of a group without members. A negative offset removes the group's position in that partition, so it starts
// over.
func (s *shareCoordinator) setOffsets(ctx context.Context, name string, to map[log.Partition]int64) error {
	if len(to) == 0 {
		return nil
	}
	before := make(map[log.Partition]*sharePartition, len(to))
	_, err := s.change(ctx, func() (changed []*sharePartition) {
		for partition, start := range to {
			before[partition] = s.mu.partitions[name][partition]
			p := newSharePartition(shareKey{name, partition}, start)
			s.drop(p.key)
			if start < 0 {
				p.isDeleted = true
			} else {
				s.put(p)
			}
			changed = append(changed, p)
		}
		return changed
	})
	s.mu.Lock()
	// Undo the change in memory if saving has failed. If ctx has ended, the change may still become durable, and stays.
	for partition, p := range before {
		if err == nil || ctx.Err() != nil {
			break
		}
		s.drop(shareKey{name, partition})
		if p != nil {
			s.put(p)
		}
	}
	left := len(s.mu.partitions[name])
	s.mu.Unlock()
	if left > 0 {
		s.coordinator.retainGroup(name)
	} else {
		s.coordinator.releaseGroup(name)
	}
	return err
}

// deleteGroup durably deletes all share-partitions of a group.
func (s *shareCoordinator) deleteGroup(ctx context.Context, name string) error {
	if err := s.checkCanSetOffsets(name); err != nil {
		return err
	}
	to := map[log.Partition]int64{}
	s.mu.Lock()
	for partition := range s.mu.partitions[name] {
		to[partition] = -1
	}
	s.mu.Unlock()
	return s.setOffsets(ctx, name, to)
}

// sweep deletes the share-partitions in dropped topics. After a failure, the next call tries again.
func (s *shareCoordinator) sweep(ctx context.Context) error {
	gone := map[string]map[log.Partition]int64{}
	s.mu.Lock()
	for name, places := range s.mu.partitions {
		for partition := range places {
			if _, ok := s.log.TopicByID(partition.Topic); !ok {
				if gone[name] == nil {
					gone[name] = map[log.Partition]int64{}
				}
				gone[name][partition] = -1
			}
		}
	}
	s.mu.Unlock()
	for name, places := range gone {
		if err := s.setOffsets(ctx, name, places); err != nil {
			return err
		}
	}
	return nil
}
