package nodetest

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/inspect"
	"github.com/miracledb/miracledb/views/catalog"
)

// sampledRecords is the largest log that Stop replays outside the conformance suite.
const sampledRecords = 30_000

// ExemptFromReplay names relations that a replay need not reproduce, such as views that depend on where ticks end. Views over
// them are exempt too.
func (s *Server) ExemptFromReplay(names ...string) { s.exempt = append(s.exempt, names...) }

// CheckReplay fails the test unless a replay of the server's log gives the rows that the server has. It leaves out relations
// whose records the log has given up, and views that have stopped on the server.
func (s *Server) CheckReplay(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	held, err := s.Versions.Acquire(ctx, s.settled(ctx))
	if err != nil {
		t.Errorf("the server has no version to compare with a replay: %v", err)
		return
	}
	at, snap := held.Value.At, held.Value.Catalog
	live, err := inspect.Digests(ctx, held.Value)
	if err := errors.Join(err, held.Release()); err != nil {
		t.Errorf("reading the server's relations: %v", err)
		return
	}
	dir, err := os.MkdirTemp("", "replay") // t.TempDir must not be called during a cleanup
	if err != nil {
		t.Error(err)
		return
	}
	defer func() { _ = os.RemoveAll(dir) }()
	replayed, err := s.Replay(ctx, at, dir)
	if errors.Is(err, log.ErrHistoryRemoved) {
		return
	}
	if err != nil {
		t.Errorf("replaying the server's log: %v", err)
		return
	}
	for _, rel := range snap.Relations() {
		if rel.AppendOnly && rel.Retention > 0 { // as of a stream, the log does not say when its rows expire
			continue
		}
		if want, ok := live[rel.ID]; ok && replayed[rel.ID] != want && s.replayable(snap, rel) {
			t.Errorf("%s %s.%s at %v: the server has %v, a replay of its log gives %v", rel.Kind, rel.Schema, rel.Name, at, want, replayed[rel.ID])
		}
	}
}

// settled returns the log's end once the views have reached it, or the zero Position if a test has stalled them.
func (s *Server) settled(ctx context.Context) log.Position {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	end := s.Log.End()
	held, err := s.Versions.Acquire(ctx, end)
	if err != nil || held.Release() != nil {
		return log.Position{}
	}
	return end
}

// replayable reports whether the log has all that a relation's rows came from.
func (s *Server) replayable(snap *catalog.Snapshot, rel *catalog.Relation) bool {
	if slices.Contains(s.exempt, rel.Name) || rel.Kind == catalog.Stream && rel.Expires() {
		return false
	}
	topic, _ := s.Log.TopicByID(rel.Topic)
	for i := range topic.Partitions {
		b, err := s.Log.Bounds(log.Partition{Topic: topic.ID, Index: i})
		declared := int(i) < len(rel.Starts) && b.Start == rel.Starts[i]
		if err != nil || b.Start > 0 && !declared || b.Clean > b.Start && rel.AsTable().Kind == catalog.Stream {
			return false
		}
	}
	for _, id := range append(slices.Clip(rel.DependsOn), rel.Of) {
		if in, ok := snap.ByID(id); ok && !s.replayable(snap, in) {
			return false
		}
	}
	return true
}

// sampled reports whether Stop checks a replay.
func (s *Server) sampled(t testing.TB) bool {
	if _, benchmark := t.(*testing.B); benchmark || t.Failed() || len(s.done) > 0 {
		return false
	}
	if testenv.Conformance() {
		return true
	}
	records := int64(0)
	for _, topic := range s.Log.Topics() {
		for i := range topic.Partitions {
			b, _ := s.Log.Bounds(log.Partition{Topic: topic.ID, Index: i})
			records += b.End
		}
	}
	return records <= sampledRecords
}
