package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/inspect"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// A digest is a relation's row count and a hash of its rows. A backup stores the digests of all relations, so that `miracledb backup
// verify` can restore it and compare. This file computes them for a running node and for a stopped one.

// digestCache remembers the digests of the last backup, so that the next one reads only the relations that have changed.
type digestCache struct {
	sync.Mutex
	at      log.Position
	catalog *catalog.Snapshot
	digests map[delta.RelationID]inspect.Digest
	ends    map[delta.RelationID]int64 // the sum of the end offsets of a relation's topic
}

// computeDigests is backup.CreateOptions.Digest for a running node.
func (n *Node) computeDigests(ctx context.Context, from log.Position) (_ log.Position, _ []backup.Digest, err error) {
	c := &n.backups.digests
	c.Lock()
	defer c.Unlock()
	held, err := n.Versions.Acquire(ctx, from)
	if err != nil {
		return from, nil, err
	}
	defer func() { err = errors.Join(err, held.Release()) }()
	v := held.Value
	// A digest is reused if the catalog is the same, and a view has no newer change, or a table's or stream's topic has no newer record.
	unchanged, ends := map[delta.RelationID]inspect.Digest{}, map[delta.RelationID]int64{}
	for _, rel := range v.Catalog.Relations() {
		same := rel.Kind == catalog.MaterializedView && !c.at.Less(v.View(rel.ID).Changed)
		hasTopic := rel.IsTableOrStream()
		changesOnlyByOwnTopic := hasTopic && len(rel.ForeignKeys) == 0 && !rel.Expires()
		if changesOnlyByOwnTopic {
			if ends[rel.ID], err = n.sumEndOffsets(rel.Topic, v.At); err != nil {
				return from, nil, err
			}
			same = ends[rel.ID] >= 0 && ends[rel.ID] == c.ends[rel.ID]
		}
		if d, ok := c.digests[rel.ID]; ok && same && v.Catalog == c.catalog {
			unchanged[rel.ID] = d
		}
	}
	all, err := inspect.UpdateDigests(ctx, v, unchanged)
	if err != nil {
		return from, nil, err
	}
	c.at, c.catalog, c.digests, c.ends = v.At, v.Catalog, all, ends
	return v.At, describeDigests(v, all), nil
}

// sumEndOffsets returns the sum of the end offsets of a topic at a Position, or -1 if the topic has been dropped since.
func (n *Node) sumEndOffsets(id log.TopicID, at log.Position) (sum int64, _ error) {
	topic, ok := n.Log.TopicByID(id)
	if !ok {
		return -1, nil
	}
	for i := range topic.Partitions {
		end, err := n.Log.EndAt(log.Partition{Topic: id, Index: i}, at)
		if errors.Is(err, log.ErrUnknownPartition) {
			return -1, nil
		}
		if err != nil {
			return 0, err
		}
		sum += end
	}
	return sum, nil
}

// storedDigests is backup.CreateOptions.Digest for a stopped server. It returns no digests, and no error, unless the stores open and are at
// the log's end, because a backup of a crashed or damaged directory must still work.
func storedDigests(d *datadir.Dir, l log.Log) func(context.Context, log.Position) (log.Position, []backup.Digest, error) {
	return func(ctx context.Context, at log.Position) (log.Position, []backup.Digest, error) {
		if slices.ContainsFunc(datadir.StoreFolders, func(name string) bool { return !d.Has(name) }) {
			return at, nil, nil
		}
		digests, _ := readDigests(ctx, d, l, at)
		return at, digests, ctx.Err()
	}
}

func readDigests(ctx context.Context, d *datadir.Dir, l log.Log, at log.Position) (_ []backup.Digest, err error) {
	var opened Node // used only for its list of closers
	defer func() { err = errors.Join(err, opened.Close()) }()
	o := runner.Options{FS: d.FS, Dir: d.Join("circuits"), Log: l, Catalog: mode.NewCatalog()}
	for name, store := range map[string]**heap.Store{"tables": &o.Tables, "views": &o.Views} {
		if *store, err = heap.Open(heap.Options{FS: d.FS, Dir: d.Join(name)}); err != nil {
			return nil, err
		}
		opened.onClose((*store).Close)
	}
	if o.Columnar, err = columnar.Open(columnar.Options{FS: d.FS, Dir: d.Join("columnar"), Bind: o.Catalog.Bind}); err != nil {
		return nil, err
	}
	opened.onClose(o.Columnar.Close)
	v, err := runner.Stored(o)
	if v == nil || err != nil {
		return nil, err
	}
	opened.onClose(v.Close)
	all, err := inspect.Digests(ctx, v)
	if err != nil || v.At != at {
		return nil, err
	}
	return describeDigests(v, all), nil
}

func describeDigests(v *version.Version, all map[delta.RelationID]inspect.Digest) (out []backup.Digest) {
	known := map[delta.RelationID]bool{}
	for _, rel := range v.Catalog.Relations() {
		if d, ok := all[rel.ID]; ok {
			out = append(out, backup.Digest{ID: uint64(rel.ID), Name: fmt.Sprintf("%s %s.%s", rel.Kind, rel.Schema, rel.Name), Rows: d.Rows, Hash: d.Hash,
				Inexact: rel.OnlyAdds() && rel.Expires() || dependsOnTicks(v.Catalog, rel, known)})
		}
	}
	return out
}

// dependsOnTicks reports whether a view's rows may depend on where ticks end: it closes windows or is recomputed whole, or reads such a view.
func dependsOnTicks(snap *catalog.Snapshot, rel *catalog.Relation, known map[delta.RelationID]bool) bool {
	if is, ok := known[rel.ID]; ok || rel.Kind != catalog.MaterializedView {
		return is
	}
	p, err := schemachange.InspectView(rel, snap)
	inputDepends := func(id delta.RelationID) bool {
		in, ok := snap.ByID(id)
		return ok && dependsOnTicks(snap, in, known)
	}
	mayBeRecomputed := err != nil || p.Class == ivm.Recompute
	known[rel.ID] = rel.Final || mayBeRecomputed || slices.ContainsFunc(rel.DependsOn, inputDepends)
	return known[rel.ID]
}
