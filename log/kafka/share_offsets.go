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

// This file lets administrators read, reset and delete the offsets of share groups. A place is the state of one group in one partition: see
// share_places.go.

// shareOffset is a share group's progress in a partition: its start offset, and the number of records that are not finished yet.
type shareOffset struct {
	partition  log.Partition
	start, lag int64
}

// offsets returns the progress of a group in each of its partitions, sorted by topic id and partition.
func (s *shares) offsets(name string) []shareOffset {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []shareOffset
	for partition, p := range s.mu.places[name] {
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

// mayMove returns an error unless a group's offsets may be changed: it must be a share group without members, or not exist yet.
func (s *shares) mayMove(name string) error {
	switch d := s.coordinator.describe(name); {
	case name == "" || len(name) > maxGroupName:
		return kerr.InvalidGroupID
	case d.State == group.Dead:
		return nil
	case d.Type != group.Share:
		return &fault{kerr.GroupIDNotFound, "group " + name + " is a " + string(d.Type) + " group"}
	case d.State != group.Empty:
		return kerr.NonEmptyGroup
	}
	return nil
}

// mayHave returns an error if that many further places, or a new group, would exceed the server's limits.
func (s *shares) mayHave(name string, places int) error {
	full := s.coordinator.describe(name).State == group.Dead && s.coordinator.full()
	s.mu.Lock()
	defer s.mu.Unlock()
	if full || s.mu.count+places > maxPlaces {
		return &fault{kerr.InvalidRequest, "there are too many groups, or they are in too many partitions"}
	}
	return nil
}

// move durably sets the offsets of a group without members. A negative offset removes the group's position in that partition, so it starts
// over.
func (s *shares) move(ctx context.Context, name string, to map[log.Partition]int64) error {
	if len(to) == 0 {
		return nil
	}
	before := make(map[log.Partition]*place, len(to))
	_, err := s.change(ctx, func() (changed []*place) {
		for partition, start := range to {
			before[partition] = s.mu.places[name][partition]
			p := newPlace(placeOf{name, partition}, start)
			s.drop(p.of)
			if start < 0 {
				p.gone = true
			} else {
				s.put(p)
			}
			changed = append(changed, p)
		}
		return changed
	})
	s.mu.Lock()
	for partition, p := range before {
		if err == nil || ctx.Err() != nil {
			break
		}
		s.drop(placeOf{name, partition})
		if p != nil {
			s.put(p)
		}
	}
	left := len(s.mu.places[name])
	s.mu.Unlock()
	if left > 0 {
		s.coordinator.keep(name)
	} else {
		s.coordinator.letGo(name)
	}
	return err
}

// forget durably deletes all places of a group.
func (s *shares) forget(ctx context.Context, name string) error {
	if err := s.mayMove(name); err != nil {
		return err
	}
	to := map[log.Partition]int64{}
	s.mu.Lock()
	for partition := range s.mu.places[name] {
		to[partition] = -1
	}
	s.mu.Unlock()
	return s.move(ctx, name, to)
}

// sweep deletes the places in dropped topics. After a failure, the next call tries again.
func (s *shares) sweep(ctx context.Context) error {
	gone := map[string]map[log.Partition]int64{}
	s.mu.Lock()
	for name, places := range s.mu.places {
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
		if err := s.move(ctx, name, places); err != nil {
			return err
		}
	}
	return nil
}
