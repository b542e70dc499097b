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

// What administrators see and change of the places of share groups.

// shareOffset is a group's place in a partition as it is told: the record that it is at, and how many are left to be done with.
type shareOffset struct {
	partition  log.Partition
	start, lag int64
}

// offsets returns the places of a group, by topics and partitions.
func (s *shares) offsets(name string) []shareOffset {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []shareOffset
	for partition, p := range s.mu.places[name] {
		if b, err := s.log.Bounds(partition); err == nil { // else the topic is no more
			start := max(p.Start(), b.Start)
			out = append(out, shareOffset{partition, start, max(0, b.End-start-p.Done())})
		}
	}
	slices.SortFunc(out, func(a, b shareOffset) int {
		return cmp.Or(bytes.Compare(a.partition.Topic[:], b.partition.Topic[:]), cmp.Compare(a.partition.Index, b.partition.Index))
	})
	return out
}

// mayMove tells why the places of a group cannot be changed, nil: they can. A group that is not there yet may be given some.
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

// mayHave tells why a group cannot be given so many places, nil: it can.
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

// forget gives up all places of a group.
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

// sweep gives up the places in topics that are no more. What fails now is done the next time.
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
