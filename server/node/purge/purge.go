package purge

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/sql/admin"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// purgeEvery is how often a node looks for new erasures. After a failure it waits longer, up to purgeAtLeastEvery.
	purgeEvery, purgeAtLeastEvery = 500 * time.Millisecond, 15 * time.Second
	// purgedFile has the Position of the last erasure that is complete. It lies in the log's folder, so a clone or a restore begins without it.
	purgedFile = "purged"
	// restoredPatience bounds how long a restored server purges before it serves clients.
	restoredPatience = time.Minute
)

// purgeableLog is a log in the data directory: see broker.Broker.
type purgeableLog interface {
	PurgeRecords(ctx context.Context, p log.Partition, below int64, remove func(record.Batch, log.Effect) ([]byte, error)) error
	PurgeJournal(context.Context) error
	Sweep(context.Context, ...log.TopicID) error
}

// Options are the places that may have erased data, and what a Purger needs to make them release it.
type Options struct {
	Dir               *datadir.Dir
	Log               log.Log
	Catalog           *catalog.Catalog
	Tables, Views     *heap.Store
	Columnar, Mirrors *columnar.Store
	Runner            *runner.Runner
	Publisher         *publish.Publisher
	Codec             func(*catalog.Relation) (*ingest.Codec, error)
	// MarkTime appends the present time to the log. It may fail on a follower.
	MarkTime func(ctx context.Context, freesSpace bool) error
	// Holds lists the backup repositories for which the log keeps records.
	Holds func() []log.Hold
	// Solitary says that no other process reads or writes the log.
	Solitary bool
	// Members asks all members for their progress. It is nil if the node is alone.
	Members func(context.Context) []admin.PurgeProgress
}

// Purger removes the bytes of erased keys from a node's files. Every member runs its own, and each step may be repeated after a crash.
type Purger struct {
	Options
	// An erasure makes views compute their rows again. computed is a Position by which they all had done so, as of the last checkpoint.
	// Their undo records up to it may have erased data.
	computed log.Position
	mu       struct {
		sync.Mutex
		progress [len(purgeParts)]admin.PurgeProgress
	}
}

// New returns a Purger, and starts nothing.
func New(o Options) *Purger { return &Purger{Options: o} }

// purgeParts are the kinds of files that may have erased data, in the order in which they are purged. The checkpoint comes first, because
// no replay may need what the others remove.
var purgeParts = [...]string{"checkpoints", "stores", "journal", "segments"}

func (p *Purger) path() string { return filepath.Join(p.Dir.Join(backup.LogFolder), purgedFile) }

// Run purges until ctx ends.
func (p *Purger) Run(ctx context.Context) error {
	text, _ := vfs.ReadFile(p.Dir.FS, p.path())
	done, _ := delta.ParsePosition(string(text)) // without it, everything is purged again
	for i := range purgeParts {
		p.note(i, done, nil)
	}
	backoff := clock.Backoff{First: purgeEvery, Longest: purgeAtLeastEvery}
	for clock.Sleep(ctx, purgeEvery) {
		all := p.Catalog.Erasures()
		if len(all) == 0 || !done.Less(all[len(all)-1].At) || p.Runner.Published().Less(all[len(all)-1].At) {
			continue
		}
		began := time.Now()
		if p.round(ctx, all) != nil {
			backoff.Sleep(ctx)
			continue
		}
		backoff.Reset()
		done = all[len(all)-1].At
		_ = p.recordDone(done) // Without the record, the next start purges again.
		// A round rewrites many files, so a pause lets further erasures share the next round. The pause is bounded, because the round may
		// have waited out a long outage.
		clock.Sleep(ctx, min(time.Since(began), purgeAtLeastEvery))
	}
	return nil
}

// recordDone writes purgedFile. The removals must be durable first, or a power failure could bring back files that nothing purges again.
func (p *Purger) recordDone(through log.Position) error {
	for _, folder := range append([]string{backup.LogFolder}, datadir.StoreFolders...) {
		if err := vfs.SyncTree(p.Dir.FS, p.Dir.Join(folder)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return vfs.Replace(p.Dir.FS, p.path(), []byte(through.String()))
}

// AwaitRestored waits for the purge of the erasures from before a restore. The restored topics have the erased records again, and the restored
// consumer groups would read them. It gives up at the first obstacle, which only a running server can remove.
func (p *Purger) AwaitRestored(ctx context.Context) error {
	forks, last := p.Log.History().Forks, log.Position{}
	for _, e := range p.Catalog.Erasures() {
		if n := len(forks); n > 0 && (forks[n-1].Resumed.IsZero() || e.Time < forks[n-1].Resumed.UnixNano()) {
			last = e.At
		}
	}
	ctx, cancel := context.WithTimeout(ctx, restoredPatience)
	defer cancel()
	for parts := p.noted(); p.Solitary && parts[len(parts)-1].Through.Less(last); parts = p.noted() {
		if slices.ContainsFunc(parts, func(part admin.PurgeProgress) bool { return part.Reason != "" }) || !clock.Sleep(ctx, purgeEvery/10) {
			break
		}
	}
	return nil
}

// round goes through purgeParts, and purges from each part the erasures that it may still have. It stops at the first failure.
func (p *Purger) round(ctx context.Context, all []*catalog.Erasure) error {
	_ = p.MarkTime(ctx, false) // Even if the round fails at once, this append lets publications save their progress.
	ctx, stop := context.WithCancel(ctx)
	var ticking sync.WaitGroup
	defer ticking.Wait()
	defer stop()
	// Only an append replaces the newest version, which holds old files, and makes the journal begin a new file. So the round keeps appending.
	ticking.Go(func() {
		for clock.Sleep(ctx, purgeEvery) {
			_ = p.MarkTime(ctx, false) // This fails on a follower, which gets the leader's appends instead.
		}
	})
	journal := func(ctx context.Context, _ []*catalog.Erasure) error { return p.Log.(purgeableLog).PurgeJournal(ctx) }
	steps := [len(purgeParts)]func(context.Context, []*catalog.Erasure) error{p.purgeCheckpoints, p.purgeStores, journal, p.purgeSegments}
	for i, purge := range steps {
		through := p.noted()[i].Through
		if first := slices.IndexFunc(all, func(e *catalog.Erasure) bool { return through.Less(e.At) }); first >= 0 {
			if err := purge(ctx, all[first:]); err != nil {
				p.note(i, through, err)
				return err
			}
			p.note(i, all[len(all)-1].At, nil)
		}
	}
	return nil
}

// purgeCheckpoints saves a checkpoint in which the views of the erasures have been computed again.
func (p *Purger) purgeCheckpoints(ctx context.Context, erasures []*catalog.Erasure) error {
	var computed []delta.RelationID
	for _, e := range erasures {
		computed = append(computed, e.Views...)
	}
	at, err := p.Runner.SaveCheckpoint(ctx, computed)
	if p.computed.Less(at) && err == nil {
		p.computed = at
	}
	return err
}

// purgeStores removes the undo records that may have erased data, once publications have read them, and then purges the stores.
func (p *Purger) purgeStores(ctx context.Context, erasures []*catalog.Erasure) (err error) {
	snap, last := p.Catalog.Current(), map[delta.RelationID]log.Position{}
	for _, e := range erasures {
		last[e.Of.ID] = e.At
		for _, id := range e.Views {
			last[id] = p.computed
		}
		last[e.RejectedIn] = e.At
	}
	for id, at := range last {
		rel, ok := snap.ByID(id)
		switch pub := p.Publisher.Awaits(snap, id, at); {
		case !ok: // The undo records of a relation that was dropped after the checkpoint still exist, in one of the two heaps.
			err = errors.Join(err, p.Tables.EraseUndo(id, at, nil), p.eraseUndoOfView(id, at))
		case pub != nil && !rel.OnlyAdds() && !pub.Exports():
			return errs.New(errs.Conflict, "publication %q has yet to send the deletions", pub.Name)
		case rel.Kind == catalog.MaterializedView:
			err = errors.Join(err, p.eraseUndoOfView(id, at))
		case rel.Kind == catalog.Rejected:
			err = errors.Join(err, p.Tables.EraseUndo(id, at, nil))
		}
	}
	for rel, keys := range catalog.KeysByRelation(erasures) {
		if err == nil {
			err = p.Tables.EraseUndo(rel.ID, last[rel.ID], func(at log.Position, key []byte) bool { return !keys[rows.DigestOfKey(rel, key)].Less(at) })
		}
	}
	for _, store := range []views.Store{p.Tables, p.Views, p.Columnar, p.Mirrors} {
		if err == nil {
			err = store.Purge(ctx)
		}
	}
	return err
}

func (p *Purger) eraseUndoOfView(id delta.RelationID, through log.Position) error {
	return errors.Join(p.Views.EraseUndo(id, through, nil), p.Views.EraseUndo(version.FaultsOf(id), through, nil))
}

// purgeSegments removes the erased records from their topics.
func (p *Purger) purgeSegments(ctx context.Context, erasures []*catalog.Erasure) error {
	l := p.Log.(purgeableLog)
	if err := p.purgeCheckpoints(ctx, nil); err != nil {
		return err
	}
	if err := l.Sweep(ctx); err != nil { // After the checkpoint, no replay needs the older records.
		return err
	}
	var topics []log.TopicID
	var failed error
	for _, e := range erasures {
		if slices.Contains(topics, e.Topic) {
			continue
		}
		topics = append(topics, e.Topic)
		topic, _ := p.Log.TopicByID(e.Topic) // a dropped topic has no partitions
		erased := ingest.ErasedFrom(e.Topic, erasures, p.Catalog, p.Codec)
		for i := range topic.Partitions {
			partition := log.Partition{Topic: topic.ID, Index: i}
			below, err := p.Log.EndAt(partition, erased.Last)
			if err != nil {
				return err
			}
			purgeRecordsErr := l.PurgeRecords(ctx, partition, below, erased.Remove)
			failed = cmp.Or(failed, purgeRecordsErr)
		}
	}
	sweepErr := l.Sweep(ctx, topics...)
	return cmp.Or(failed, sweepErr)
}

func (p *Purger) note(part int, through log.Position, obstacle error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.progress[part] = (admin.PurgeProgress{Part: purgeParts[part], Through: through})
	if obstacle != nil {
		p.mu.progress[part].Reason = obstacle.Error()
	}
}

// noted returns the progress that the rounds have noted. A Reason there is the failure of a round.
func (p *Purger) noted() []admin.PurgeProgress {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.mu.progress[:])
}

// Own returns the progress of this node. Unlike noted, it also gives a Reason for a round that is waiting for a slow view.
func (p *Purger) Own() []admin.PurgeProgress {
	parts := p.noted()
	if p.Runner.IsCheckpointBlocked() {
		for i := range parts {
			parts[i].Reason = cmp.Or(parts[i].Reason, "the next checkpoint waits for a view that is behind: see miracledb_views.lag")
		}
	}
	return parts
}

// Progress implements admin.Purges.
func (p *Purger) Progress(ctx context.Context) []admin.PurgeProgress {
	if p.Members == nil {
		return p.Own()
	}
	return p.Members(ctx)
}

// Backups implements admin.Purges.
func (p *Purger) Backups() (names []string) {
	for _, h := range p.Holds() {
		names = append(names, h.Repo)
	}
	return names
}
