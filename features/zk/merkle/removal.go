package merkle

import (
	"context"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// How often Follow hashes new records. A single node calls BeforeRemoval, for which Follow only keeps the backlog short.
const (
	growEvery      = time.Second
	growAloneEvery = 30 * time.Second
)

// BeforeRemoval hashes the records of a partition whose topic has a tree, before the log removes those below an offset. An error means that they
// must be kept for now.
func (s *Store) BeforeRemoval(ctx context.Context, p log.Partition, below int64) error {
	t, exists := s.Log.TopicByID(p.Topic)
	if !exists || !s.hasTree(p.Topic) {
		return nil
	}
	err := s.grown(ctx, t, p.Index, func(tree *Tree) error {
		if err := s.check(ctx, tree, t, p.Index); err != nil {
			return err
		}
		if below <= tree.head.Next {
			return nil
		}
		return errs.New(errs.NotFound, "%w: topic %s has a signed root, so records from offset %d on are kept until their open transaction ends",
			log.ErrOffsetOutOfRange, t.Name, tree.head.Next)
	})
	// A tree that cannot grow signs nothing, and a full disk needs the removal. Later roots report what was missed.
	if err == errMissed || errs.Is(err, errs.Corrupt) || errs.Is(err, errs.Unsupported) || errors.Is(err, syscall.ENOSPC) {
		return nil
	}
	return err
}

// hasTree reports whether some partition of a topic has a tree. All are then hashed, also those that are added later.
func (s *Store) hasTree(topic log.TopicID) bool {
	if bases, _ := basesOf(s.Log.Properties(), topic); len(bases) > 0 || s.Shared {
		return len(bases) > 0
	}
	_, err := os.Stat(filepath.Join(s.Dir, topic.String()))
	return !errors.Is(err, os.ErrNotExist)
}

// trees lists all partitions of the topics that have a tree, here or on another server of the log.
func (s *Store) trees() (list []log.Partition) {
	ids := treesOf(s.Log.Properties())
	if !s.Shared {
		folders, _ := os.ReadDir(s.Dir) // there is none before the first root
		for _, folder := range folders {
			if id, err := hex.DecodeString(folder.Name()); err == nil && len(id) == len(log.TopicID{}) && !slices.Contains(ids, log.TopicID(id)) {
				ids = append(ids, log.TopicID(id))
			}
		}
	}
	for _, id := range ids {
		t, _ := s.Log.TopicByID(id) // a dropped topic has no partitions
		for index := range t.Partitions {
			list = append(list, log.Partition{Topic: id, Index: index})
		}
	}
	return list
}

// Follow grows the existing trees until ctx ends. A server calls it once for each run of its log. A tree's error is reported when its root
// is requested.
func (s *Store) Follow(ctx context.Context) {
	checks.forget(s.Dir)
	every := growAloneEvery
	if s.Shared || s.External {
		every = growEvery
	}
	grown := map[log.Partition]int64{} // the stable offset that a tree has reached, or has failed at
	for ; ctx.Err() == nil; clock.Sleep(ctx, every) {
		end, waits := s.Log.End(), false
		for _, p := range s.trees() {
			t, _ := s.Log.TopicByID(p.Topic)
			b, err := s.Log.Bounds(p)
			if reached, ok := grown[p]; err != nil || ok && reached == b.Stable {
				continue
			}
			if s.External && !s.begun(ctx, p, b) {
				continue
			}
			grown[p] = b.Stable
			err = s.inTerm().grown(ctx, t, p.Index, func(tree *Tree) error {
				if s.External && s.announce(ctx, tree, p) != nil {
					delete(grown, p)
				}
				return nil
			})
			if errors.Is(err, log.ErrNotLeader) { // the leader has yet to begin this partition's tree
				delete(grown, p)
				waits = true
			}
		}
		if s.Shared && !waits && ctx.Err() == nil {
			_ = s.Log.Pin(pinHolder, end) // the log has its own end
		}
	}
}

// inTerm returns the store over the handle through which a leader writes, or else the store itself.
func (s *Store) inTerm() *Store {
	if replicated, ok := s.Log.(log.Replicated); ok {
		if role, _ := replicated.Role(); role.Log != nil {
			leading := *s
			leading.Log = role.Log
			return &leading
		}
	}
	return s
}

// begun reports whether it is settled where a partition's tree begins. The writer of a Kafka cluster settles it, and standby servers wait.
func (s *Store) begun(ctx context.Context, p log.Partition, b log.Bounds) bool {
	bases, _ := basesOf(s.Log.Properties(), p.Topic)
	if _, known := bases[p.Index]; known {
		return true
	}
	if _, err := os.Stat(s.folder(p)); err == nil {
		return true
	}
	_, err := s.inTerm().storeBase(ctx, p, base{First: b.Start})
	return err == nil
}

// announce stores where a tree begins, so that the standby servers of a Kafka cluster build the same one.
func (s *Store) announce(ctx context.Context, tree *Tree, p log.Partition) error {
	bases, err := basesOf(s.Log.Properties(), p.Topic)
	if _, known := bases[p.Index]; known || err != nil {
		return err
	}
	first := run{Offset: tree.head.Next}
	if tree.head.Records > 0 {
		if first, err = tree.run(0); err != nil {
			return err
		}
	}
	if begins := tree.head.Begins; begins > 0 {
		first.Offset = min(first.Offset, begins-1)
	}
	_, err = s.storeBase(ctx, p, base{First: first.Offset})
	return err
}

// growGivenUp hashes the records below a partition's start that are still stored. If some are not, it returns errMissed and changes nothing.
func (t *Tree) growGivenUp(ctx context.Context, l log.Log, p log.Partition, start int64) error {
	aborted, err := abortedGivenUp(ctx, l, p, t.head.Next, start)
	if err != nil {
		return err
	}
	g, r, next := t.grow(), record.NewReader(l, p, t.head.Next, start).GivenUp(), t.head.Next
	for ; r.Next(ctx); next = r.Offset() {
		b := r.Batch()
		if b.BaseOffset > next {
			return errOvertaken
		}
		if !b.Control() && !aborted[b.BaseOffset] {
			if err := g.batch(r); err != nil {
				return err
			}
		}
	}
	if r.Err() != nil {
		return r.Err()
	}
	if next < start {
		return errOvertaken
	}
	return g.save(start)
}

// abortedGivenUp returns the base offsets of the aborted batches in a range below a partition's start. It reads the markers, because the log
// has forgotten those transactions. Errors: errMissed.
func abortedGivenUp(ctx context.Context, l log.Log, p log.Partition, next, start int64) (map[int64]bool, error) {
	bounds, err := l.Bounds(p)
	if err != nil {
		return nil, err
	}
	aborted, open := map[int64]bool{}, map[int64][]int64{}
	r := record.NewReader(l, p, next, bounds.End).GivenUp()
	for ; (next < start || len(open) > 0) && r.Next(ctx); next = r.Offset() {
		switch b := r.Batch(); {
		case b.BaseOffset > next && next < start, b.Count < b.Offsets() && b.BaseOffset < start:
			return nil, errMissed
		case b.Control():
			_, commit, _ := record.Marker(b, p)
			for _, offset := range open[b.ProducerID] {
				aborted[offset] = !commit
			}
			delete(open, b.ProducerID)
		case b.Transactional() && b.BaseOffset < start:
			open[b.ProducerID] = append(open[b.ProducerID], b.BaseOffset)
		}
	}
	if r.Err() == nil && (next < start || len(open) > 0) {
		return nil, errMissed
	}
	return aborted, r.Err()
}
