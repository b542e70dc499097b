package http

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// topicKey is a key of a topic.
type topicKey struct {
	topic log.TopicID
	key   string
}

// locate finds the partitions that have the last records of the keys with a condition. New records of such a key go there by default, whichever
// partitioner chose it: the key's records stay in order, and its offsets keep rising.
func (a *appending) locate(ctx context.Context, expect []expectIn) error {
	a.homes = map[topicKey]int32{}
	for i := range expect {
		e := &expect[i]
		t := a.Target(e.Topic)
		if t.Secured { // an offset tells of rows that the policies hide
			return within("expect", i, errs.SQL(codes.InsufficientPrivilege, "permission denied for topic %s: its relation has row security", t.Topic.Name))
		}
		if e.LastOffset == nil || *e.LastOffset < 0 || e.bytes() == nil || t.Topic.Partitions == 1 {
			continue
		}
		home, err := a.log.KeyPartition(ctx, t.Topic.ID, e.bytes())
		if err != nil {
			return within("expect", i, err)
		}
		if home >= 0 {
			a.homes[topicKey{t.Topic.ID, string(e.bytes())}] = home
		}
	}
	return nil
}

// actualPartition is the partition of what was found instead of what a condition expects.
func actualPartition(u *log.Unmet) int32 {
	if u.Expect.Key != nil && u.Actual >= 0 {
		return u.ActualPartition
	}
	return u.Expect.Partition.Index
}
