package runner

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// errStateLost stops a view that cannot be computed again. Its rows stay readable, since they may exist nowhere else.
var errStateLost = errs.New(errs.Unavailable, "its checkpoint is lost and rows that it stands on have expired, so it keeps its rows and follows no more: restore a backup")

// arrangeTiers finds the streams that expire, and tells each tier the one that it stands on.
func (f *follower) arrangeTiers() {
	f.time.expiring = slices.DeleteFunc(slices.Clone(f.catalog.Relations()), func(r *catalog.Relation) bool {
		return r.Kind != catalog.Stream || r.Retention == 0
	})
	for _, v := range f.views {
		if finer := f.finer(v); finer != nil {
			v.program.StandOn(finer.program)
		}
	}
}

// finer is the view that a tier puts into buckets; nil when there is none at work.
func (f *follower) finer(v *view) *view {
	if v.broken != nil {
		return nil
	}
	if id, ok := v.program.Tier(); ok {
		if finer := f.find(id); finer != nil && finer.broken == nil {
			return finer
		}
	}
	return nil
}

// prepare readies a view for being computed from its inputs.
func (f *follower) prepare(ctx context.Context, v *view) error {
	if finer := f.finer(v); finer != nil {
		return v.program.TakeHidden(ctx, finer.program)
	}
	return nil
}

// rebase empties the tiers over one with a retention that was just computed from all its rows. They are computed from it in the same
// tick, because the difference of its stored rows does not tell what has happened to its expired buckets.
func (f *follower) rebase(finer *view) {
	if _, ok := finer.program.Tier(); !ok {
		return
	}
	defer f.arrangeTiers()
	if !finer.rel.Expires() || !finer.rebased && f.catalog.Outlived(finer.rel) != nil {
		return
	}
	otherExpires := func(id delta.RelationID) bool {
		in, ok := f.catalog.ByID(id)
		return ok && id != finer.rel.ID && in.Expires()
	}
	for _, v := range f.views {
		if f.finer(v) == finer && !slices.ContainsFunc(v.inputs, otherExpires) {
			f.open(v, v.rel).rebased = true
		}
	}
}

// lost reports whether computing a view would replace rows that its inputs can give no more.
func (f *follower) lost(v *view) bool {
	programOf := func(rel *catalog.Relation) *ivm.Program {
		if v := f.find(rel.ID); v != nil {
			return v.program
		}
		return nil
	}
	return !v.fresh && !v.rebased && ivm.Preserves(v.rel, f.catalog, programOf) != nil && f.o.Views.Stats(v.rel.ID).Rows > 0
}

// irreplaceable reports whether a tick has defined something after which a start must not compute views from their inputs. A
// checkpoint follows such a tick before it is published.
func (f *follower) irreplaceable(t *tick) bool {
	return slices.ContainsFunc(t.changed, func(d definition) bool {
		if d.after == nil {
			return false
		}
		v := f.find(d.after.ID)
		return d.before != nil && d.before.Timing != d.after.Timing ||
			v != nil && v.broken == nil && (v.program.Windowed() || f.catalog.Outlived(v.rel) != nil)
	})
}

// outlivedTopics are the topics of the streams whose records may be gone while a view keeps what they brought.
func (f *follower) outlivedTopics() (topics []log.TopicID) {
	for _, v := range f.views {
		keeps := v.rel.Timing != catalog.Timing{} || slices.ContainsFunc(v.rel.Columns, func(c catalog.Column) bool { return c.Partial != nil })
		for _, id := range v.rel.DependsOn {
			if in, ok := f.catalog.ByID(id); ok && in.Kind == catalog.Stream && (keeps || in.Expires()) && !slices.Contains(topics, in.Topic) {
				topics = append(topics, in.Topic)
			}
		}
	}
	return topics
}

// Replayable reports whether the log still has every record that the tiers of the checkpoint in dir stand on.
func Replayable(fs vfs.FS, dir string, l log.Log) (bool, error) {
	m, _, err := newestManifest(fs, dir)
	if errors.Is(err, os.ErrNotExist) { // restored, and not started yet
		return true, nil
	}
	if m == nil {
		return true, err
	}
	return whole(l, m.Outlived)
}

func whole(l log.Log, topics []log.TopicID) (bool, error) {
	for _, id := range topics {
		topic, _ := l.TopicByID(id)
		for i := range topic.Partitions {
			if b, err := l.Bounds(log.Partition{Topic: id, Index: i}); err != nil || b.Start > 0 || b.Clean > 0 {
				return false, err
			}
		}
	}
	return true, nil
}

// Folders are the directories of the stores that a Runner drives.
type Folders struct{ Tables, Views, Columnar, Circuits string }

// Link makes a checkpoint and links the files of all stores into new folders, unless a replay of the log gives the tiers whole.
func (r *Runner) Link(ctx context.Context, to Folders) (linked bool, err error) {
	err = r.do(ctx, func(context.Context) error {
		f, fs := r.follower, r.o.FS
		if replayable, err := whole(f.o.Log, f.outlivedTopics()); replayable || err != nil {
			return err
		}
		if err := f.checkpoint(); err != nil {
			return err
		}
		m, dir, err := newestManifest(fs, f.o.Dir)
		if m == nil {
			return errors.Join(err, errs.New(errs.Unavailable, "the checkpoint in %s cannot be read", f.o.Dir))
		}
		paths := []string{fs.PathJoin(dir, manifestName)}
		for name := range m.Files {
			paths = append(paths, fs.PathJoin(dir, name))
		}
		linked = true
		return errors.Join(vfs.LinkInto(fs, fs.PathJoin(to.Circuits, fs.PathBase(dir)), paths...),
			f.o.Tables.Link(to.Tables), f.o.Views.Link(to.Views), f.o.Columnar.Link(to.Columnar))
	})
	return linked, err
}
