package external

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// A fork is a new log that continues the restored logs of a set of shards. It has their Positions, commit times, properties and catalog,
// and lacks their other records, as if retention had removed them. Its own appends have the next epoch. See DESIGN.md.
const (
	// forkProperty has a forkState as JSON.
	forkProperty = "kafka/fork"
	// forkRecords bounds the records of __commits in one Kafka transaction of a fork.
	forkRecords = 2000
)

// Restored is one shard's restored backup.
type Restored struct {
	Log log.Log
	// Database is the Options.Name of the log that was backed up, and Commits the cluster's id of its __commits.
	Database, Commits string
	// Ends are the end offsets of each topic at the backup's snapshot, by topic id. Log does not know those of partitions that were empty by then.
	Ends map[string][]int64
	// Copied names the topics of one partition whose records the fork needs. They get new offsets.
	Copied []string
	// Begun returns the changes of properties that follow from the first offsets of a topic that is not sharded.
	Begun func(topic log.TopicID, firsts map[int32]int64) map[string][]byte
}

// forkPoint is equal for the restored shards that belong together.
type forkPoint struct {
	Commits string       `json:"commits"`
	At      log.Position `json:"at"`
	Shards  int32        `json:"shards"`
}

// forkState says how far a fork is. The shards take turns in the order of their numbers, and Done counts those that have had theirs.
type forkState struct {
	forkPoint
	Done  int32      `json:"done"`
	Forks []log.Fork `json:"forks"`
	// Ancestors are the names of the databases from which the fork inherits its topics.
	Ancestors []string `json:"ancestors"`
}

func forkStateOf(properties map[string][]byte) (s forkState) {
	_ = json.Unmarshal(properties[forkProperty], &s) // a log that is no fork lacks the property
	return s
}

func (s forkState) note() commit {
	encoded, _ := json.Marshal(s) // numbers, texts and times
	return commit{properties: map[string][]byte{forkProperty: encoded}}
}

// check fails while a shard has not had its turn.
func (s forkState) check() error {
	if s.Done == s.Shards {
		return nil
	}
	return errs.New(errs.Unavailable, "the database continues restored backups, and waits for shard %v", log.ShardOf(s.Done, s.Shards)).
		WithHint("Start one restored directory of each shard with --brokers-resume.")
}

// ForkedAt implements log.SharedLog.
func (l *Log) ForkedAt() log.Position {
	forks := l.History().Forks
	if len(forks) == 0 {
		return log.Position{}
	}
	return l.position(forks[len(forks)-1].At.After)
}

// forker is one shard's work on a fork.
type forker struct {
	*Log
	from  Restored
	point forkPoint
	// pending are the records of __commits for the open Kafka transaction.
	pending []commit
}

// Fork does the part of Options.Shard in creating a fork, and returns once all shards have done theirs. It can be repeated after any
// failure. Errors: Exists (the name belongs to another database), Conflict (the original runs), and those of Open.
func Fork(ctx context.Context, o Options, from Restored) error {
	l, err := open(ctx, o, func(l *Log, ctx context.Context) error {
		return (&forker{Log: l, from: from, point: forkPoint{from.Commits, from.Log.End(), o.Shard.Count}}).run(ctx)
	})
	if err != nil {
		return err
	}
	return l.Close()
}

func (f *forker) run(ctx context.Context) error {
	commits, catalog, err := f.ensureOwn(ctx)
	if err == nil {
		err = f.resumeIndex(ctx, commits, catalog)
	}
	for awaited := int32(-1); err == nil; {
		var state forkState
		switch state, err = f.readState(ctx); {
		case err != nil || state.Done == state.Shards:
			return err
		case state.Done == f.opts.Shard.Index-1: // Shards are numbered from 1.
			err = f.takeTurn(ctx)
		case awaited != state.Done:
			awaited = state.Done
			f.opts.Warn(state.check().Error())
		case !clock.Sleep(ctx, outagePause):
			err = canceled(ctx)
		}
	}
	return err
}

// readState reads __commits to its end, and fails unless the log is empty or this fork.
func (f *forker) readState(ctx context.Context) (state forkState, err error) {
	written := int64(0)
	if f.writer != nil {
		written = f.writer.offset
	}
	if f.mu.Offset, err = f.readCommits(ctx, f.mu.Offset, written, f.takeCommit); err != nil {
		return state, err
	}
	switch state = forkStateOf(f.mu.properties.Values); {
	case state.forkPoint == f.point:
		return state, nil
	case state.Commits == f.point.Commits:
		return state, errs.New(errs.Exists, "database %q continues %d shards from position %v, and this directory has one of %d shards at position %v",
			f.opts.Name, state.Shards, state.At, f.point.Shards, f.point.At).WithHint("Restore all shards with the same --to-timestamp, or choose a new --brokers-name.")
	case state.Shards > 0 || f.mu.Sequence > 0:
		return state, errs.New(errs.Exists, "the Kafka cluster already has a database %q", f.opts.Name).WithHint("Choose a new --brokers-name.")
	}
	return forkState{forkPoint: f.point}, nil
}

// takeTurn does this shard's part as the fork's writer. The first shard also copies the properties, the appends and the topics that are not
// sharded. Every shard states where its own partitions of the sharded topics begin.
func (f *forker) takeTurn(ctx context.Context) error {
	if err := f.awaitOriginal(ctx); err != nil {
		return err
	}
	f.writer = newWriter(f.Log)
	if err := f.writer.takeOver(ctx); err != nil {
		return err
	}
	state, err := f.readState(ctx)
	if err != nil || state.Done != f.opts.Shard.Index-1 { // a replica has taken the turn
		return err
	}
	if state.Forks == nil {
		state.Forks = slices.Clone(f.from.Log.History().Forks)
		state.Forks[len(state.Forks)-1].Resumed = f.opts.Clock.Now().UTC()
		state.Ancestors = append(forkStateOf(f.from.Log.Properties().Values).Ancestors, f.from.Database)
		f.pending = append(f.pending, state.note())
		for name, value := range f.from.Log.Properties().Values {
			if name != forkProperty {
				f.pending = append(f.pending, commit{properties: map[string][]byte{name: value}})
			}
		}
	}
	if err := f.copyAppends(ctx); err != nil {
		return err
	}
	for _, t := range f.from.Log.Topics() {
		if t.ID == log.CatalogTopicID || state.Done > 0 && !t.Sharded {
			continue
		}
		if err := f.continueTopic(ctx, t); err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
	}
	state.Done++
	return f.flush(ctx, state.note())
}

// awaitOriginal fails if the database that was backed up still has members, which would write and delete records of the same topics.
func (f *forker) awaitOriginal(ctx context.Context) error {
	original := Options{Name: f.from.Database}
	for until := time.Now().Add(2 * sessionTimeout); ; { // a member that was killed is listed until its session ends
		members, stable, err := f.cluster.members(ctx, original.groupID())
		switch {
		case stable && len(members) == 0, errs.Is(err, errs.Denied):
			return err
		case time.Now().After(until):
			return cmp.Or(err, error(errs.New(errs.Conflict, "database %q, from which the backup was taken, still runs on this Kafka cluster", original.Name).
				WithHint("Stop all its nodes, or use another Kafka cluster.")))
		case !clock.Sleep(ctx, outagePause):
			return canceled(ctx)
		}
	}
}

// copyAppends writes the restored appends that the fork lacks, each with its records of the catalog alone.
func (f *forker) copyAppends(ctx context.Context) error {
	isCatalog := func(id log.TopicID) bool { return id == log.CatalogTopicID }
	for at, committed := f.End(), f.mu.Time; at.Less(f.point.At); {
		entries, err := f.from.Log.ReadFrom(ctx, at, fetchBytes)
		for i := 0; i < len(entries) && err == nil; i++ {
			e := &entries[i]
			at, committed = e.Position, max(committed, e.Time.UnixNano())
			c := commit{position: at, time: committed, txn: e.Txn}
			err = record.Effects(ctx, f.from.Log, e, isCatalog, func(b log.PartitionBatch) error { return f.produce(ctx, &c, b.Partition, b.Batch) })
			if err == nil {
				err = f.add(ctx, c)
			}
		}
		if err != nil {
			return err
		}
	}
	return f.flush(ctx)
}

// produce writes the records of some batches, and names them in an append.
func (f *forker) produce(ctx context.Context, c *commit, p log.Partition, batches []byte) (err error) {
	at := place{f.mu.Bindings[p.Topic].Name, p.Index}
	var b record.Builder
	send := func() {
		if count := int64(b.Count()); count > 0 && err == nil {
			var base int64
			base, err = f.send(ctx, at, &b)
			c.refs = append(c.refs, ref{kind: refOwn, partition: p, base: base, count: count})
		}
	}
	damage := eachRecord(batches, func(r record.Record) {
		if b.Size()+recordSize(&r)+record.HeaderSize > f.batchLimit(at.topic) {
			send()
		}
		b.Add(r.Timestamp, r.Key, r.Value, r.Headers...)
	})
	send()
	return cmp.Or(damage, err)
}

// send writes a builder's records in the open Kafka transaction, and returns their first offset.
func (f *forker) send(ctx context.Context, at place, b *record.Builder) (int64, error) {
	batch, err := b.Build()
	if err != nil {
		return 0, err
	}
	got, err := f.writer.producer.produce(ctx, map[place][]byte{at: batch})
	return got[at].base, err
}

// add queues a record of __commits, and commits long before the Kafka transaction would time out.
func (f *forker) add(ctx context.Context, c commit) error {
	if f.pending = append(f.pending, c); len(f.pending) < forkRecords && time.Since(f.writer.committed) < transactionTimeout/4 {
		return nil
	}
	return f.flush(ctx)
}

// flush commits the pending records of __commits and some more, and reads them into the index.
func (f *forker) flush(ctx context.Context, more ...commit) error {
	all := append(f.pending, more...)
	f.pending = nil
	if len(all) == 0 {
		return nil
	}
	for i := range all {
		all[i].time = cmp.Or(all[i].time, f.opts.Clock.Now().UnixNano())
	}
	if err := f.writer.writeCommits(ctx, all); err != nil {
		return err
	}
	_, err := f.readState(ctx)
	return err
}
