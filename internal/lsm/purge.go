package lsm

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/vfs"
)

// manifestSize is the size from which Pebble begins a new manifest. It is small so that Purge can fill a manifest.
const manifestSize = 256 << 10

// The owner of a DB that is purged keeps all its keys between those that begin with these bytes.
var lowestKey, highestKey = []byte{0}, []byte{0xff}

// Purge rewrites the whole database, so that no file has a key or value that was deleted before the call. It first waits for older snapshots.
func (db *DB) Purge(ctx context.Context) error {
	// This flushes the earlier deletions, and returns a sequence number that is later than theirs.
	now, err := db.flushDeletions(lowestKey)
	for err == nil {
		if open := db.Metrics().Snapshots; open.Count == 0 || open.EarliestSeqNum >= now {
			break
		}
		clock.Sleep(ctx, retryPause)
		err = ctx.Err()
	}
	if err == nil {
		err = db.rewriteTables(ctx)
	}
	if err != nil {
		return err
	}
	return db.replaceManifests(ctx)
}

// flushDeletions flushes tombstones for keys that the owner never uses, which makes Pebble write a table. It returns their sequence number.
func (db *DB) flushDeletions(keys ...[]byte) (_ pebble.SeqNum, err error) {
	b := db.NewBatch()
	defer func() { _ = b.Close() }()
	for _, key := range keys {
		if err == nil {
			err = b.Delete(key, nil)
		}
	}
	if err == nil {
		err = db.Apply(b)
	}
	if err == nil {
		err = db.Flush()
	}
	return b.SeqNum(), err
}

// rewriteTables replaces all tables. A compaction keeps a table, with its tombstones, unless newer keys overlap it. Each round therefore
// first flushes a table that spans all keys.
func (db *DB) rewriteTables(ctx context.Context) error {
	old, err := vfs.Matching(db.fs, db.dir, "*.sst")
	isOld := func(t pebble.SSTableInfo) bool {
		return slices.Contains(old, db.fs.PathJoin(db.dir, t.BackingSSTNum.String()+".sst"))
	}
	for left := true; left && err == nil; {
		if _, err = db.flushDeletions(lowestKey, highestKey); err == nil {
			err = db.Compact(ctx, lowestKey, highestKey, false)
		}
		levels, listErr := db.SSTables()
		left, err = slices.ContainsFunc(slices.Concat(levels...), isOld), cmp.Or(err, listErr, ctx.Err())
	}
	if err != nil {
		return err
	}
	return vfs.AwaitRemoval(ctx, db.fs, old)
}

// replaceManifests makes Pebble remove its manifests, which have the first and last key of every table that there was. Pebble has no call
// for that, so tables with a long key fill the next manifests.
func (db *DB) replaceManifests(ctx context.Context) error {
	old, err := vfs.Matching(db.fs, db.dir, "MANIFEST-*")
	for err == nil && len(old) > 0 {
		if _, err = db.fs.Stat(old[0]); errors.Is(err, fs.ErrNotExist) {
			old, err = old[1:], nil
		} else if err = cmp.Or(err, ctx.Err()); err == nil {
			_, err = db.flushDeletions(make([]byte, manifestSize/8))
		}
	}
	return err
}
