package merkle

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// followerLog refuses writes, and has no records below a partition's start unless it keeps them.
type followerLog struct {
	log.Log
	keeps bool
}

func (followerLog) ChangeProperties(context.Context, func(*log.Properties) (map[string][]byte, error)) error {
	return log.ErrNotLeader
}

func (l followerLog) Read(ctx context.Context, p log.Partition, offset int64, limit log.ReadLimit) ([]byte, error) {
	limit.IncludeDeleted = limit.IncludeDeleted && l.keeps
	return l.Log.Read(ctx, p, offset, limit)
}

func (f *fixture) follower(keeps bool) *Store {
	return &Store{Log: followerLog{f.log, keeps}, Dir: f.t.TempDir(), Shared: true}
}

func (f *fixture) signsTheSame(member *Store) {
	f.t.Helper()
	want := f.root()
	if got, err := member.Root(f.t.Context(), f.topic, 0); err != nil || got != want {
		f.t.Errorf("the member signs %+v, %v; the leader %+v", got, err, want)
	}
}

func TestMembersSignTheSameRoots(t *testing.T) {
	f := newFixture(t)
	f.store.Shared = true
	if err := f.log.Pin(pinHolder, f.log.End()); err != nil {
		t.Fatal(err)
	}
	early, late, lacking := f.follower(false), f.follower(true), f.follower(false)
	f.pay(0, 5)
	f.deleteBefore(2)
	if _, err := early.Root(t.Context(), f.topic, 0); !errors.Is(err, log.ErrNotLeader) {
		t.Errorf("a follower begins a tree: %v", err)
	}
	f.signsTheSame(early)
	f.pay(5, 9)
	f.signsTheSame(early)
	f.deleteBefore(7)
	f.pay(9, 12)
	f.signsTheSame(early)
	if f.signsTheSame(late); f.root().Records != 10 {
		t.Errorf("the tree has %d leaves, want 10", f.root().Records)
	}
	if got, err := lacking.Root(t.Context(), f.topic, 0); err != errMissed {
		t.Errorf("a member without some records signs %+v, %v", got, err)
	}
	f.topic.Config = map[string]string{"cleanup.policy": "compact"}
	if _, err := f.store.Root(t.Context(), f.topic, 0); !errs.Is(err, errs.Unsupported) {
		t.Errorf("a compacted topic: %v", err)
	}
}

// A cluster continues the key and the trees of its first member, which the others have from their clones.
func TestClusterContinuesATree(t *testing.T) {
	f := newFixture(t)
	f.pay(0, 3)
	before := f.root()
	f.pay(3, 6)
	f.deleteBefore(5)
	clone, empty := f.follower(false), f.follower(true)
	if err := os.CopyFS(clone.Dir, os.DirFS(f.store.Dir)); err != nil {
		t.Fatal(err)
	}
	f.store.Shared = true
	f.signsTheSame(clone)
	if _, err := clone.Since(t.Context(), before.Checkpoint); err != nil || f.root().Records != 4 {
		t.Errorf("the root of %d leaves does not extend the single node's: %v", f.root().Records, err)
	}
	if got, err := empty.Root(t.Context(), f.topic, 0); err != errMissed {
		t.Errorf("a member without the tree signs %+v, %v", got, err)
	}
}
