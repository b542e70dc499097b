package overkafka

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/shardset"
)

// Retention and compaction remove records between two backups, so a shard's repository may restore no other time than that of a snapshot.
// Backups of all shards that are taken under one name (a set) therefore wait for each other's snapshots, and each copies the log up to
// the last snapshot.
const (
	// backupSetMethod answers the name of a set with the Position of the member's snapshot for it; zero: it has none.
	backupSetMethod = "node.BackupSet"
	// backupSetPatience is how long a backup waits for the other shards.
	backupSetPatience = 10 * time.Minute
)

func (k *kafkaShard) answerBackupSet(_ context.Context, body []byte) ([]byte, error) {
	var set string
	if err := json.Unmarshal(body, &set); err != nil {
		return nil, err
	}
	stored, _ := k.backupSets.Load(set)
	at, _ := stored.(log.Position)
	return json.Marshal(at)
}

// awaitBackupSet announces this shard's snapshot, and waits until every shard has one for the set. It returns the time of the last
// snapshot, to which all of them can be restored, and the Position up to which the backup must copy the log.
func (k *kafkaShard) awaitBackupSet(ctx context.Context, set string, snapshot log.Position) (common time.Time, end log.Position, err error) {
	if _, used := k.backupSets.LoadOrStore(set, snapshot); used { // the other shards may have ended before this snapshot
		return common, end, errs.New(errs.Conflict, "shard %v has taken a snapshot for the set of backups %q already", k.Shard, set).
			WithHint("Back up all shards again, as a new set.")
	}
	time.AfterFunc(2*backupSetPatience, func() { k.backupSets.Delete(set) })
	ctx, cancel := context.WithTimeout(ctx, backupSetPatience)
	defer cancel()
	taken := map[log.Shard]log.Position{k.Shard: snapshot}
	for !k.askForSnapshots(ctx, set, taken) {
		if !clock.Sleep(ctx, shardset.AwaitEvery) {
			return common, end, errs.New(errs.Unavailable, "only %d of %d shards have begun their backups: %w", len(taken), k.Shard.Count, ctx.Err())
		}
	}
	last := slices.MaxFunc(slices.Collect(maps.Values(taken)), log.Position.Compare)
	if err := k.replica.Confirm(ctx); err != nil {
		return common, end, err
	}
	if err := k.Runner.WaitApplied(ctx, last); err != nil { // later appends may have the same time
		return common, end, err
	}
	common, err = k.external.TimeOf(last)
	return common.UTC(), k.Log.End(), err
}

// askForSnapshots adds the answers of the shards that taken lacks, and reports whether it then has all shards.
func (k *kafkaShard) askForSnapshots(ctx context.Context, set string, taken map[log.Shard]log.Position) bool {
	for _, m := range k.set.Members() {
		if _, known := taken[m.Shard]; known || !m.Reachable || m.Shard.Count != k.Shard.Count {
			continue
		}
		var at log.Position
		asking, cancel := context.WithTimeout(ctx, shardset.SilentAfter)
		if k.set.Call(asking, m.Member, backupSetMethod, set, &at) == nil && !at.IsZero() {
			taken[m.Shard] = at
		}
		cancel()
	}
	return len(taken) == int(k.Shard.Count)
}
