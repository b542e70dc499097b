package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
)

// LogFolder is where the log is in a data directory.
const LogFolder = "log"

// StagingFolder is where a restore builds, inside the data directory, so that moving out of it is a rename. A directory
// in which it is must not be used.
const StagingFolder = "restoring"

// RestoreOptions say what is restored, and where to.
type RestoreOptions struct {
	Store Store
	// Backup is the id of the backup to restore from; empty: the newest that reaches the target.
	Backup string
	// Timeline, a TimelineName, is followed whatever the repository records. Empty: the live one.
	Timeline string
	Target   Target
	// Data is the new data directory: not there, empty, or left by an interrupted restore. FS is where it is. Default: the operating system's.
	Data string
	FS   vfs.FS
	// AllowIncomplete restores a target although the backup lacks records from before it.
	AllowIncomplete bool
	// WithoutHistory leaves out the records of tables and the undo records that the snapshot has applied. Check and Finish must handle Result.Omitted.
	WithoutHistory bool
	// WithoutErasures are the times, to the microsecond, of erasures after the target that the copy does not repeat.
	WithoutErasures []time.Time
	// WithOldLogins restores the tokens, passwords and logins of the target, even if they have ended since.
	WithOldLogins bool
	// A copy reaches out to no other system, unless TakeOver says that it replaces the original. Rehearsal says that it does not, so that
	// no restore prefers its backups. Both are for Finish.
	TakeOver, Rehearsal bool
	// Check, when set, may refuse the restored log before it gets its place.
	Check func(l log.Log, r *Result) error
	// Finish, when set, writes what else belongs into a data directory; it is given the folder to write into.
	Finish func(folder string, r *Result) error
	// DryRun finds the target and restores nothing.
	DryRun bool
	// Progress receives the bytes of blocks done and their total. For a target by offset it runs twice: during the search, and during the restore.
	Progress func(done, total int64)

	damage damageSet
}

// Result says what was restored, or would be.
type Result struct {
	Backup    string `json:"backup"`
	ClusterID string `json:"cluster_id"`
	// Shard is the part of the sharded relations that was restored.
	Shard log.Shard `json:"shard,omitzero"`
	// Position and Time are the last append's.
	Position Position  `json:"position"`
	Time     time.Time `json:"time"`
	Appends  uint64    `json:"appends"`
	// Snapshot is the backup whose snapshot is installed; empty: none, and the server replays the whole log.
	Snapshot string `json:"snapshot,omitempty"`
	// Incomplete says that records are missing. Warnings say which, and what else differs from the target.
	Incomplete bool     `json:"incomplete,omitempty"`
	Warnings   []string `json:"warnings,omitempty"`
	// Detoured says that a newer snapshot was passed over because of damage.
	Detoured bool `json:"detoured,omitempty"`
	// Omitted is set when history was left out.
	Omitted *Omitted `json:"omitted,omitempty"`
	// Blocks and Bytes are what is read from the repository; Bytes before compression.
	Blocks int   `json:"blocks"`
	Bytes  int64 `json:"bytes"`
	DryRun bool  `json:"dry_run,omitempty"`
	// Protection are the options that protect the original, such as --secure. Finish must keep the copy from starting without them.
	Protection []string `json:"protection,omitempty"`
	// Topics and Clamped are known after a restore.
	Topics  []Topic `json:"topics,omitempty"`
	Clamped []Clamp `json:"clamped,omitempty"`
}

// Restore builds a data directory from the newest snapshot at or before the target and the appends from there to the target, which the
// server applies when it starts. The next append opens a new epoch.
// A route on which it meets damage is replaced by another one. The log gets its place when it is whole: after an error, or when the
// process ends before, there is none.
//
// Errors: Exists (Data is not empty), NotFound (no backup has the target whole), Conflict (it is ambiguous), Corrupt (every route has damage; it
// names the block, and the times that can be restored).
func Restore(ctx context.Context, o RestoreOptions) (_ *Result, err error) {
	o.FS = vfs.OrDefault(o.FS)
	if o.Progress == nil {
		o.Progress = func(int64, int64) {}
	}
	folder, err := o.newStaging()
	if err != nil {
		return nil, err
	}
	defer func() { err = folder.end(err) }()
	for o.damage = (damageSet{}); ; {
		p, err := o.plan(ctx)
		if err != nil {
			return nil, err
		}
		r := o.describe(p)
		if !o.DryRun {
			err = o.carryOut(ctx, p, r, folder)
		}
		if err == nil {
			return r, nil
		}
		if !o.damage.note(err) {
			return nil, err
		}
	}
}

// describe returns the result that a plan has, and takes the history out of the plan if the options say so.
func (o *RestoreOptions) describe(p *plan) *Result {
	var omitted *Omitted
	if o.WithoutHistory {
		omitted = p.omitHistory()
	}
	r := &Result{Backup: p.manifest.ID, ClusterID: p.manifest.ClusterID, Shard: p.manifest.Shard, Position: Position{p.at}, Time: p.time, Appends: p.appends(),
		Incomplete: p.incomplete, Warnings: p.warnings, Detoured: p.detoured != nil, Omitted: omitted, DryRun: o.DryRun}
	r.Protection = p.protection()
	if p.base != nil {
		r.Snapshot = p.base.ID
	}
	for _, b := range slices.Concat(p.replay(), p.fileBlocks()) {
		r.Blocks, r.Bytes = r.Blocks+1, r.Bytes+b.Raw
	}
	return r
}

// carryOut builds the data directory.
func (o *RestoreOptions) carryOut(ctx context.Context, p *plan, r *Result, s *staging) (err error) {
	if err := s.claim(); err != nil {
		return err
	}
	if p.kept, err = s.keepComplete(p.files); err != nil {
		return errs.New(errs.Unavailable, "restore: %w", err)
	}
	if err := o.build(ctx, p, r, s.folder); err != nil {
		return err
	}
	return s.publish()
}

// replayPin keeps the whole restored log, dropped topics included, until the server has pinned what its stores need under the same name.
const replayPin = "views"

// build makes the new directory's contents in folder.
func (o *RestoreOptions) build(ctx context.Context, p *plan, r *Result, folder string) error {
	done := int64(0)
	progress := func(b *Block) { done += b.Raw; o.Progress(done, r.Bytes) }
	if err := o.install(ctx, p, folder, progress); err != nil {
		return err
	}
	opts := broker.Options{FS: o.FS, Dir: o.FS.PathJoin(folder, LogFolder)}
	history := p.history
	history.Forks = append(history.Forks, log.Fork{Timeline: rand.Text()[:12], At: p.moment, Past: !o.Target.Latest || o.Backup != ""})
	base := broker.Base{Installed: p.hasLog(), Omitted: r.Omitted.moves(p), Whole: p.wholePartitions(), History: history, Pins: map[string]log.Position{replayPin: {}}}
	end, err := broker.RestoreOnto(ctx, opts, base, p.entries(ctx, o.Store, progress))
	if err != nil {
		return err
	}
	if end != p.at {
		return errs.New(errs.Corrupt, "backup %s ends at append %v, want %v", p.manifest.ID, end, p.at)
	}
	o.Progress(r.Bytes, r.Bytes)
	if err := o.inspect(ctx, opts, p, r); err != nil || o.Finish == nil {
		return err
	}
	return o.Finish(folder, r)
}

// wholePartitions returns those of which the backup has the beginning.
func (p *plan) wholePartitions() map[log.Partition]bool {
	whole := map[log.Partition]bool{}
	for _, t := range p.manifest.Topics {
		id, _ := parseTopicID(t.ID) // the manifest was validated
		for i, r := range t.Partitions {
			whole[log.Partition{Topic: id, Index: int32(i)}] = r.Start == 0 && r.End > 0
		}
	}
	return whole
}

// inspect opens the restored log, checks it, lists its topics and clamps the offsets of groups.
func (o *RestoreOptions) inspect(ctx context.Context, opts broker.Options, p *plan, r *Result) (err error) {
	l, err := broker.Open(opts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	if o.Check != nil {
		if err := o.Check(l, r); err != nil {
			return err
		}
	}
	if r.Topics, err = p.topics(l); err != nil {
		return err
	}
	groups, err := readGroupOffsets(ctx, l)
	if r.Clamped = groups.beyond(l); err != nil || len(r.Clamped) == 0 {
		return err
	}
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan error, 1)
	go func() { done <- l.Run(run) }()
	err = groups.clamp(ctx, l, r.Clamped)
	stop()
	return errors.Join(err, <-done)
}

// topics lists the topics up to the target, those that exist then with their bounds in l.
func (p *plan) topics(l log.Log) (out []Topic, err error) {
	for _, t := range p.manifest.Topics {
		if t.Name == mergedName {
			continue
		}
		id, _ := parseTopicID(t.ID) // the manifest was validated
		t.Gaps = nil
		if t.Dropped != nil && !p.at.Less(t.Dropped.Position) {
			out = append(out, t)
		} else if live, ok := l.TopicByID(id); ok {
			t.Dropped, t.Partitions = nil, nil
			for i := range live.Partitions {
				b, err := l.Bounds(log.Partition{Topic: id, Index: i})
				if err != nil {
					return nil, err
				}
				t.Partitions = append(t.Partitions, Range{b.Start, b.End})
			}
			out = append(out, t)
		}
	}
	return out, nil
}

// entries returns the appends that follow the installed log, up to the target.
func (p *plan) entries(ctx context.Context, s Store, progress func(*Block)) iter.Seq2[log.Entry, error] {
	return func(yield func(log.Entry, error) bool) {
		if p.image != nil {
			return
		}
		for e, err := range entries(ctx, s, p.replay(), progress) {
			if err == nil && e.Position.Sequence <= p.installed() {
				continue
			}
			if err == nil && p.at.Less(e.Position) || !yield(e, err) || err != nil {
				return
			}
		}
	}
}
