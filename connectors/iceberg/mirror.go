package iceberg

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	ice "github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/table"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// pendingBytes bounds the changes that are netted in memory, so that a row which changes often is written once.
	pendingBytes = 16 << 20
	// deadShare is the share of deleted rows, as a divisor, from which a file is written again.
	deadShare = 4
)

// errStale says that a mirror cannot be continued from its state.
var errStale = errors.New("the local index does not match the Iceberg table")

// exportMirror writes the changes since the last export, or all rows when those are not known.
func (c *commit) exportMirror(ctx context.Context, v *version.Version) (changes int64, err error) {
	dir, signature := c.target.Dir, fmt.Sprint(c.target.Source, c.target.Nulls, c.layout.signature())
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return 0, err
	}
	if c.mirror == nil {
		c.mirror = loadState(dir)
	}
	defer func() { c.mirror.sweep(dir) }()
	if s, current := c.mirror, c.table.CurrentSnapshot(); s != nil && current != nil && s.Snapshot == current.SnapshotID && s.Signature == signature && !v.At.Less(s.Position) {
		var from feed.Place
		if from, err = c.feed.Resume(ctx, c.rel, s.Position.String()+c.feed.MarkOf(c.rel, true)); err == nil {
			changes, err = c.writeMirror(ctx, v, *s, from)
		}
		if !errors.Is(err, errStale) && !errors.Is(err, fs.ErrNotExist) && !errs.Is(err, errs.NotFound) && !errs.Is(err, errs.Corrupt) {
			return changes, err
		}
		c.discard()
	}
	return c.writeMirror(ctx, v, mirrorState{Signature: signature}, feed.Place{After: v.At, Snapshot: true})
}

// mirrorWriter applies changes to a copy of a mirror's state.
type mirrorWriter struct {
	rowWriter
	files []mirrorFile
	// hashes are those of the open file's rows.
	hashes []rowHash

	pending []pendingRow
	places  map[rowHash]int // in pending
	size    int64
	buffer  []byte
}

// pendingRow is a row and how many more of it the mirror must have.
type pendingRow struct {
	row    row.Row
	hash   rowHash
	weight int
}

func (c *commit) writeMirror(ctx context.Context, v *version.Version, s mirrorState, from feed.Place) (changes int64, err error) {
	w := &mirrorWriter{files: slices.Clone(s.Files), places: map[rowHash]int{}}
	w.rowWriter = rowWriter{commit: c, closed: w.index}
	err = c.feed.Changes(ctx, v, feed.ShapeOf(c.rel), from, func(change feed.Change) error {
		changes++
		if change.Op == feed.Snapshot {
			w.hashes = append(w.hashes, hashOf(&w.buffer, change.After))
			return w.add(change.After)
		}
		w.note(change.Before, -1)
		w.note(change.After, 1)
		if w.size < pendingBytes {
			return nil
		}
		return errors.Join(ctx.Err(), w.apply())
	})
	if err != nil {
		return 0, err
	}
	if changes == 0 && !from.Snapshot && c.current() {
		return 0, c.mirror.advance(c.target.Dir, v.At)
	}
	for _, step := range []func() error{w.apply, w.close, func() error { return w.compact(ctx) }, w.writeDeletes, c.readManifests} {
		if err := step(); err != nil {
			return 0, err
		}
	}
	if from.Snapshot {
		c.clear()
	}
	operation := table.OpOverwrite
	if len(c.removed) == 0 && !slices.ContainsFunc(c.added, func(f ice.DataFile) bool { return f.ContentType() != ice.EntryContentData }) {
		operation = table.OpAppend
	}
	if err := c.propose(ctx, operation, v.At); err != nil {
		return 0, err
	}
	s.Position, s.Files, s.Snapshot, c.mirror = v.At, w.files, c.table.CurrentSnapshot().SnapshotID, &s
	return changes, s.save(c.target.Dir)
}

// note adds a weight to a row, which may be nil.
func (w *mirrorWriter) note(r row.Row, weight int) {
	if r == nil {
		return
	}
	hash := hashOf(&w.buffer, r)
	i, ok := w.places[hash]
	if !ok {
		i, w.places[hash], w.size = len(w.pending), len(w.pending), w.size+r.Bytes()+64
		w.pending = append(w.pending, pendingRow{row: r, hash: hash})
	}
	w.pending[i].weight += weight
}

// apply deletes and writes the pending rows.
func (w *mirrorWriter) apply() error {
	wanted := map[rowHash]int{}
	for _, p := range w.pending {
		if p.weight < 0 {
			wanted[p.hash] = -p.weight
		}
	}
	for i := 0; len(wanted) > 0; i++ {
		if i == len(w.files) { // the rest can only be in the open file
			if err := w.close(); err != nil {
				return err
			} else if i == len(w.files) {
				return errStale
			}
		}
		if err := deleteRows(w.target.Dir, &w.files[i], wanted); err != nil {
			return err
		}
	}
	for _, p := range w.pending {
		for range p.weight {
			w.hashes = append(w.hashes, p.hash)
			if err := w.add(p.row); err != nil {
				return err
			}
		}
	}
	w.pending, w.size = nil, 0
	clear(w.places)
	w.alive()
	return nil
}

// index takes in a file that was closed.
func (w *mirrorWriter) index(described ice.DataFile) error {
	f := mirrorFile{Path: described.FilePath(), Rows: described.Count(), Bytes: described.FileSizeBytes()}
	err := writeIndex(w.target.Dir, &f, w.hashes)
	w.files, w.hashes = append(w.files, f), w.hashes[:0]
	return err
}

// compact writes the living rows of small files, and of those with many deleted rows, to new files.
func (w *mirrorWriter) compact(ctx context.Context) error {
	old, going := w.files, map[string]bool{}
	for _, f := range toMerge(old, func(f mirrorFile) (int64, int64) { return f.Rows, f.Bytes }) {
		going[f.Path] = true
	}
	w.files = nil
	for _, f := range old {
		if !going[f.Path] && (f.dead == nil || int64(f.dead.GetCardinality())*deadShare < f.Rows) {
			w.files = append(w.files, f)
		} else if err := w.copyLiving(ctx, &f); err != nil {
			return err
		}
	}
	return w.close()
}

func (w *mirrorWriter) copyLiving(ctx context.Context, f *mirrorFile) error {
	w.remove(f.Path)
	w.remove(f.Deletes)
	dead, err := f.deadRows()
	if err != nil || int64(dead.GetCardinality()) == f.Rows {
		return err
	}
	hashes, err := rowHashes(w.target.Dir, f)
	if err != nil {
		return err
	}
	return w.copyFile(ctx, f.Path, func(position int) bool {
		if dead.ContainsInt(position) {
			return false
		}
		w.hashes = append(w.hashes, hashes[position])
		return true
	})
}

func (w *mirrorWriter) remove(path string) {
	if path != "" {
		w.removed[path] = true
	}
}

// writeDeletes replaces the delete file of each data file that has lost rows.
func (w *mirrorWriter) writeDeletes() (err error) {
	for i := range w.files {
		f := &w.files[i]
		if f.dead == nil {
			continue
		}
		w.remove(f.Deletes)
		if f.Deletes, err = w.addDeletes(f.Path, f.dead); err != nil {
			return err
		}
		if f.Dead, err = f.dead.ToBytes(); err != nil {
			return err
		}
		f.dead = nil
	}
	return nil
}
