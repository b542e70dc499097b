package lsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Format is the format of Pebble's files that all releases write. It is named here because pebble.FormatNewest rises with updates of the
// library. Raise it only together with the cluster's level: an older member must be able to open a newer member's files.
const Format = pebble.FormatValueSeparation

const (
	// retryPause lies between two attempts of a write that has failed, for example on a full disk.
	retryPause = 200 * time.Millisecond
	// flushAttempts is the number of failures after which Flush gives up.
	flushAttempts = 10
	// keptJobFailures lies above the number of flushes and compactions that fail side by side.
	keptJobFailures = 64
)

// Options configure a DB.
type Options struct {
	// Pebble has the file system and the sizes. Open sets the format, the logger, the event listener and DisableWAL.
	Pebble *pebble.Options
	// Fatal is called, from any goroutine, when Pebble cannot go on. It must not return: the process must stop and recover from the log.
	// nil: the store is disposable, and only the DB fails.
	Fatal func(error)
	// Warn, if set, is called for the first failure in the background after a flush that has succeeded. It must not block.
	Warn func(error)
	// BeforeFlush, if set, is called before a flush writes a file. It makes durable what the committed batches refer to.
	BeforeFlush func()
	// Impatient makes every write fail on a full disk, for a program that must end.
	Impatient bool
}

// DB is an open Pebble database. It is safe for concurrent use.
type DB struct {
	*pebble.DB
	options Options
	dir     string
	fs      vfs.FS
	// waits is set once the DB is open, so that a start on a full disk reports the error.
	waits   atomic.Bool
	closing chan struct{}
	stop    sync.Once

	mu struct {
		sync.Mutex
		failure  error // the last one in the background, until a flush succeeds
		failures int
		failedAt time.Time
		// jobFailures are the latest errors of flushes and compactions. Other jobs may end before Pebble reports one of them.
		jobFailures []error
		damage      error // the first that was found
		fatal       error
		// flushed is closed when the flush that was started last has ended.
		flushed <-chan struct{}
	}
	// checkpoints has a goroutine for each call of Checkpoint. linking lets one run at a time, since a later call may name the same folder.
	checkpoints sync.WaitGroup
	linking     chan struct{}
}

// Open opens the database in dir, or creates it. It returns Pebble's errors.
func Open(dir string, o Options) (*DB, error) {
	db := &DB{options: o, dir: dir, closing: make(chan struct{}), linking: make(chan struct{}, 1)}
	p := o.Pebble.Clone()
	db.fs = vfs.Patient(cmp.Or(p.FS, vfs.Default), db.closing)
	p.FS = pebbleFS{FS: db.fs, db: db, dir: db.fs.PathDir(db.fs.PathJoin(dir, "MANIFEST"))}
	p.DisableWAL, p.FormatMajorVersion, p.Logger = true, Format, logger{db}
	p.MaxManifestFileSize = manifestSize
	p.EventListener = &pebble.EventListener{
		BackgroundError: db.failedInBackground,
		DataCorruption:  db.foundDamage,
		CompactionEnd:   func(info pebble.CompactionInfo) { db.endJob(info.Err, false) },
		FlushEnd:        func(info pebble.FlushInfo) { db.endJob(info.Err, true) },
	}
	// If Open fails, as on a full disk, Pebble leaves the goroutine of its default scheduler running. That goroutine only starts further
	// compactions when their limit rises, so a database with the default limit of one does without it.
	if p.CompactionConcurrencyRange == nil {
		p.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	}
	var err error
	if db.DB, err = pebble.Open(dir, p); err != nil {
		return nil, err
	}
	db.waits.Store(!o.Impatient)
	return db, nil
}

// BaseLevel returns the size of the level into which flushes are merged. Each merge may rewrite that level, so it follows the memtable.
func BaseLevel(memTable limit.Bytes) int64 { return int64(min(4*memTable, 64*limit.MiB)) }

// endJob notes the outcome of a flush or compaction.
func (db *DB) endJob(err error, flush bool) {
	db.mu.Lock()
	defer db.mu.Unlock()
	if err != nil {
		earlier := db.mu.jobFailures
		db.mu.jobFailures = append(earlier[max(len(earlier)-keptJobFailures, 0):], err)
	} else if flush {
		db.mu.failure = nil
	}
}

// failedInBackground is called by Pebble, which then repeats the work at once. For a flush or compaction Pebble holds its main mutex here,
// so pebbleFS makes the pause when the next attempt creates its file. The other work, which collects statistics, holds no mutex.
func (db *DB) failedInBackground(err error) {
	db.noteFailure(err)
	db.mu.Lock()
	ofJob := slices.ContainsFunc(db.mu.jobFailures, func(of error) bool { return errors.Is(err, of) })
	db.mu.Unlock()
	if !ofJob {
		db.sleep(retryPause)
	}
}

func (db *DB) noteFailure(err error) {
	db.mu.Lock()
	first := db.mu.failure == nil
	db.mu.failure, db.mu.failedAt = err, time.Now()
	db.mu.failures++
	db.mu.Unlock()
	if first && db.options.Warn != nil {
		db.options.Warn(err)
	}
}

func (db *DB) foundDamage(info pebble.DataCorruptionInfo) {
	db.NoteDamage(errs.New(errs.Corrupt, "%s: %v", info.Path, info.Details))
}

// NoteDamage records damage for Damage. An owner calls it for the files that it keeps beside Pebble's.
func (db *DB) NoteDamage(err error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.mu.damage = cmp.Or(db.mu.damage, err)
}

// sleep reports false if the DB closes first.
func (db *DB) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-db.closing:
		return false
	}
}

// Err returns the fatal error, or else the damage, or else the failure in the background since the last flush that succeeded; nil: none.
func (db *DB) Err() error {
	db.mu.Lock()
	defer db.mu.Unlock()
	return cmp.Or(db.mu.fatal, db.mu.damage, db.mu.failure)
}

// Damage returns the first damage that a read or a compaction has found; nil: none.
func (db *DB) Damage() error {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.mu.damage
}

func (db *DB) fatalError() error {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.mu.fatal
}

// Apply commits a batch without a sync. Pebble reports a failed commit only to its logger, so Apply also returns the DB's fatal error.
func (db *DB) Apply(b *pebble.Batch) error {
	if err := db.fatalError(); err != nil {
		return err
	}
	if err := db.DB.Apply(b, pebble.NoSync); err != nil {
		return err
	}
	return db.fatalError()
}

// Flush makes every committed batch durable. It gives up when the disk has refused flushAttempts times.
func (db *DB) Flush() error {
	if err := db.StartFlush(); err != nil {
		return err
	}
	return db.awaitFlush()
}

// StartFlush waits as Flush does for the previous flush, and starts the next. Each flush takes a memtable, so flushes that were started
// behind one that finds no space would add up until Pebble stalls every write.
func (db *DB) StartFlush() error {
	if err := db.awaitFlush(); err != nil {
		return err
	}
	flushed, err := db.AsyncFlush()
	if err == nil {
		db.mu.Lock()
		db.mu.flushed = flushed
		db.mu.Unlock()
	}
	return err
}

func (db *DB) awaitFlush() error {
	db.mu.Lock()
	flushed := db.mu.flushed
	db.mu.Unlock()
	if flushed == nil {
		return nil
	}
	return db.await(flushed)
}

// Checkpoint links the flushed files into a new folder. It gives up as Flush does, because Pebble waits for any flush or compaction that
// is itself waiting for space in the manifest.
func (db *DB) Checkpoint(dir string) error {
	var result error
	// The first to set isSettled decides the outcome: the goroutine by finishing, or the caller by giving up.
	var isSettled atomic.Bool
	done := make(chan struct{})
	db.checkpoints.Go(func() {
		defer close(done)
		db.linking <- struct{}{}
		defer func() { <-db.linking }()
		if isSettled.Load() {
			return
		}
		result = errs.Guard(func() error { return db.DB.Checkpoint(dir) })
		if isSettled.Swap(true) {
			_ = db.fs.RemoveAll(dir) // The caller has given up, and a start removes what stays.
		}
	})
	if err := db.await(done); err != nil && !isSettled.Swap(true) {
		return err
	}
	<-done
	if result != nil {
		return result
	}
	return db.fatalError()
}

// await waits for work in the background, until the disk has refused flushAttempts times.
func (db *DB) await(done <-chan struct{}) error {
	db.mu.Lock()
	before := db.mu.failures
	db.mu.Unlock()
	ticker := time.NewTicker(retryPause)
	defer ticker.Stop()
	for {
		select {
		case <-done:
			return db.fatalError()
		case <-ticker.C:
		}
		db.mu.Lock()
		err := db.mu.fatal
		if err == nil && db.mu.failures-before >= flushAttempts {
			err = db.mu.failure
		}
		db.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// WaitForSpace calls write until it no longer fails for lack of space or file descriptors, or the DB closes. It is for what a store must
// write beside Pebble's own files.
func (db *DB) WaitForSpace(write func() error) error {
	// A lack of descriptors is often brief, and would be fatal to a new manifest. So a DB that opens or closes still tries for a moment.
	const lastAttempts, lastPause = 50, 10 * time.Millisecond
	for left := lastAttempts; ; {
		err := write()
		if vfs.Scarce(err) && db.waits.Load() {
			db.noteFailure(err)
			if db.sleep(retryPause) {
				continue
			}
		}
		if !vfs.NoDescriptors(err) || left == 0 {
			return err
		}
		left--
		time.Sleep(lastPause)
	}
}

// StopWaiting ends all waits for space, now and later. An owner calls it before the last flush.
func (db *DB) StopWaiting() { db.stop.Do(func() { close(db.closing) }) }

// Close closes the database. What was not flushed is lost.
func (db *DB) Close() error {
	db.StopWaiting()
	db.checkpoints.Wait()
	return db.DB.Close()
}

// Readable names the damaged file in an error of Pebble, whose own text has a placeholder there.
func Readable(err error) error {
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return fmt.Errorf("%s is damaged: %w", info.Path, info.Details)
	}
	return err
}

// logger drops Pebble's messages, because its errors also come back from calls or through the event listener.
type logger struct{ db *DB }

func (logger) Infof(string, ...any)  {}
func (logger) Errorf(string, ...any) {}

func (l logger) Fatalf(format string, args ...any) {
	var err error = errs.New(errs.Internal, "%s", fmt.Sprintf(format, args...))
	l.db.mu.Lock()
	l.db.mu.fatal = cmp.Or(l.db.mu.fatal, err)
	l.db.mu.Unlock()
	if l.db.options.Fatal != nil {
		l.db.options.Fatal(err)
	}
}
