package merkle

import (
	"context"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// Bounds of one Document.
const (
	maxProven      = 10_000
	maxProvenBytes = 16 * limit.MiB
)

// Store is the trees of a server's log and the key that signs their roots. It holds nothing open between calls; create one for each call.
type Store struct {
	Log log.Log
	// Dir is the folder of the trees and the key.
	Dir string
	// Shared is set if the log belongs to a cluster, whose members must sign the same roots.
	Shared bool
	// Follows is set if this member cannot write to the log.
	Follows bool
	// External is set if the log is in a Kafka cluster, which removes records without notice.
	External bool
}

// turns admits one caller at a time to a folder: a tree, or the key.
var turns struct {
	sync.Mutex
	taken map[string]chan struct{} // closed when the turn is over
}

// turn waits for a folder until ctx ends.
func turn(ctx context.Context, dir string) (done func(), err error) {
	for {
		turns.Lock()
		before, taken := turns.taken[dir]
		if !taken {
			if turns.taken == nil {
				turns.taken = map[string]chan struct{}{}
			}
			over := make(chan struct{})
			turns.taken[dir] = over
			turns.Unlock()
			return func() {
				turns.Lock()
				delete(turns.taken, dir)
				turns.Unlock()
				close(over)
			}, nil
		}
		turns.Unlock()
		select {
		case <-before:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (s *Store) key(ctx context.Context) (*Key, error) {
	if shared, ok := s.Log.Properties().Values[keyProperty]; ok { // also in a restored copy of a cluster
		return parseKey(shared, "property "+keyProperty)
	}
	if s.Shared {
		return s.shareKey(ctx)
	}
	done, err := turn(ctx, s.Dir)
	if err != nil {
		return nil, err
	}
	defer done()
	return OpenKey(s.keyFile())
}

// Signed is a partition's newest root.
type Signed struct {
	Root
	Checkpoint string
	// Verifier is the public key that the checkpoint is verified with.
	Verifier string
}

// with is grown with a tree that was checked against the log, and its signed root.
func (s *Store) with(ctx context.Context, t log.Topic, partition int32, f func(*Tree, Signed) error) error {
	key, err := s.key(ctx)
	if err != nil {
		return err
	}
	return s.grown(ctx, t, partition, func(tree *Tree) (err error) {
		if err := s.check(ctx, tree, t, partition); err != nil {
			return err
		}
		out := Signed{Root: tree.Root()}
		origin := Origin(&t, partition)
		if out.Verifier, err = key.Verifier(origin); err != nil {
			return err
		}
		missed, err := s.missed(tree, t)
		if err != nil {
			return err
		}
		if out.Checkpoint, err = Sign(origin, out.Root, key, extensions(t.Partitions, missed)...); err != nil {
			return err
		}
		return f(tree, out)
	})
}

// missed returns an upper bound of the partition's records that have no leaf.
func (s *Store) missed(tree *Tree, t log.Topic) (int64, error) {
	before, err := tree.beginning()
	missed := before + tree.head.Missed
	if _, compacts := t.Cleanup(); compacts && s.External { // a Kafka cluster does not report what it has compacted, so each gap counts
		missed = max(missed, tree.last.Offset-tree.last.Index)
	}
	return missed, err
}

func (s *Store) folder(p log.Partition) string {
	return filepath.Join(s.Dir, p.Topic.String(), strconv.Itoa(int(p.Index)))
}

// growAlone is Tree.Grow. A new tree begins where another server of the same Kafka cluster began its own.
func (s *Store) growAlone(ctx context.Context, tree *Tree, p log.Partition) error {
	bases, err := basesOf(s.Log.Properties(), p.Topic)
	if err != nil {
		return err
	}
	if b, ok := bases[p.Index]; ok && tree.head.Next < 0 {
		tree.head.Next, tree.head.Begins = b.First, b.First+1
	}
	return tree.Grow(ctx, s.Log, p)
}

// grown brings a partition's tree up to date, and calls f while it has the tree to itself.
func (s *Store) grown(ctx context.Context, t log.Topic, partition int32, f func(*Tree) error) error {
	p := log.Partition{Topic: t.ID, Index: partition}
	dir := s.folder(p)
	done, err := turn(ctx, dir)
	if err != nil {
		return err
	}
	defer done()
	for {
		tree, err := Open(vfs.Default, dir)
		if err != nil {
			return err
		}
		before := tree.head
		if s.Shared {
			err = s.growShared(ctx, tree, t, partition)
		} else {
			err = s.growAlone(ctx, tree, p)
		}
		checks.grew(dir, before, tree.stored)
		if err == nil {
			err = f(tree)
		}
		_ = tree.Close() // everything valid was synced
		if err != errOvertaken {
			return err
		}
	}
}

// Root signs the newest root of a partition. The first call reads all of the partition, later ones what is new.
func (s *Store) Root(ctx context.Context, t log.Topic, partition int32) (out Signed, err error) {
	err = s.with(ctx, t, partition, func(_ *Tree, r Signed) error {
		out = r
		return nil
	})
	return out, err
}

// Records proves that the records from one offset to another, both included, are in the log. Errors: NotFound (there is none), Limit, Corrupt (a
// record is not the one that the root covers).
func (s *Store) Records(ctx context.Context, t log.Topic, partition int32, first, last int64) (*Document, error) {
	d := &Document{}
	err := s.with(ctx, t, partition, func(tree *Tree, r Signed) error {
		d.Checkpoint = r.Checkpoint
		reader, err := record.ReadCommittedFrom(s.Log, log.Partition{Topic: t.ID, Index: partition}, first)
		if err != nil {
			return err
		}
		return d.prove(ctx, tree, reader, first, last)
	})
	if err == nil && len(d.Records) == 0 {
		return nil, errs.New(errs.NotFound, "partition %d of %s has no record from offset %d to %d", partition, t.Name, first, last).
			WithHint("A removed record can be proven only by a proof from before its removal.")
	}
	return d, err
}

// prove adds the records that the reader returns, up to the one at last.
func (d *Document) prove(ctx context.Context, tree *Tree, r *record.Reader, first, last int64) error {
	var it record.Iterator
	size := limit.Bytes(0)
	for r.Next(ctx) {
		if err := it.Reset(r.Batch()); err != nil {
			return err
		}
		for it.Next() {
			rec := it.Record()
			if rec.Offset > last {
				return nil
			}
			if rec.Offset < first || !r.Within(rec.Offset) {
				continue
			}
			index, ok, err := tree.Index(rec.Offset)
			if err != nil {
				return err
			}
			if !ok {
				return nil // it came after the root was signed
			}
			one := NewRecord(&rec)
			one.Leaf = index
			if one.Path, err = tree.Path(index); err != nil {
				return err
			}
			if err := one.verify(tree.Root()); err != nil {
				return errs.New(errs.Corrupt, "the log was changed: %w", err)
			}
			d.Records = append(d.Records, one)
			if size += limit.Bytes(len(rec.Key) + len(rec.Value)); size > maxProvenBytes || len(d.Records) > maxProven {
				return errs.New(errs.Limit, "a proof can have at most %d records and %v", maxProven, maxProvenBytes).WithHint("Ask for fewer offsets.")
			}
		}
		if err := it.Err(); err != nil {
			return err
		}
	}
	return r.Err()
}

// Since proves that the newest root covers what an older checkpoint of this server does. Errors: Invalid (not of this server), NotFound, Conflict (the log has
// another history).
func (s *Store) Since(ctx context.Context, checkpoint string) (*Document, error) {
	key, err := s.key(ctx)
	if err != nil {
		return nil, err
	}
	old, err := Claimed(checkpoint)
	if err != nil {
		return nil, err
	}
	verifier, err := key.Verifier(old.Origin)
	if err != nil {
		return nil, errs.New(errs.Invalid, "invalid origin %q", old.Origin)
	}
	if old, err = OpenCheckpoint(checkpoint, verifier); err != nil {
		return nil, err
	}
	name, partition, id, ok := partitionOf(old.Origin)
	t, there := s.Log.Topic(name)
	if !ok || !there || t.ID.String() != id || partition >= t.Partitions {
		return nil, errs.New(errs.NotFound, "topic %q, to which the root belongs, does not exist", name)
	}
	d := &Document{}
	err = s.with(ctx, t, partition, func(tree *Tree, r Signed) error {
		path, err := tree.Extends(old.Root)
		d.Checkpoint, d.Earlier = r.Checkpoint, &Earlier{checkpoint, path}
		return err
	})
	return d, err
}
