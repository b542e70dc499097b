package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/views"
)

// This file deals with a full disk and with damaged stores. It tells sessions whether there is room, raises the alarms, and bounds the
// waits for a store that cannot write. It also keeps the ballast, a file that only reserves space, and deletes it when the work that would
// free space cannot run otherwise.

const (
	// ballastName is a file whose only purpose is to reserve space. It is removed when another program has filled the disk and space is
	// needed for a start, a DROP, or the checkpoint after which expired records can be removed.
	ballastName = "ballast"
	ballastSize = 32 * limit.MiB
	// startSpace is about what the stores write when they open.
	startSpace = limit.MiB
	// watchEvery is how often the stores are asked for damage, and the file that reserves space is put back.
	watchEvery = time.Second
	// resumeWithin is how long the log's writers, which wait for space, take to notice that it has been freed.
	resumeWithin = 500 * time.Millisecond
	// fatalGrace is how long the server has to shut down cleanly after a fatal error.
	fatalGrace = 5 * time.Second
	// stallTimeout is how long a statement waits for a store that has no space.
	stallTimeout = 5 * time.Second
	// stopTimeout is how long a stop waits for a store that has no space.
	stopTimeout = 20 * time.Second
)

// disk watches the data directory's volume and the stores on it. It implements session.Disk and raftmember.Disk.
type disk struct {
	n *Node
	// checkpointDamage is the first damage that was found in a checkpoint, or nil.
	checkpointDamage atomic.Pointer[error]
	ballast          sync.Mutex
}

// ensureStartSpace removes the ballast file, which only reserves space, if space is short, and refuses to start if the log and the stores
// still have too little space to open.
func (n *Node) ensureStartSpace() error {
	n.disk.removeBallast()
	if u, err := n.dir.FS.GetDiskUsage(n.dir.Path); err == nil && limit.Bytes(u.AvailBytes) < startSpace {
		return fmt.Errorf("startup needs %v, and %v are free: %w", startSpace, limit.Bytes(u.AvailBytes), syscall.ENOSPC)
	}
	return nil
}

// Room implements session.Disk. It is negative when the log refuses appends for lack of space.
func (d *disk) Room() limit.Bytes { return d.n.parts.Files.Room() }

// RefusesAppends implements session.Disk.
func (d *disk) RefusesAppends() bool { return d.n.parts.Files.CheckRoom() != nil }

// Release implements session.Disk. If the disk is nearly full, it deletes the file that reserves space, and gives the log time to notice.
func (d *disk) Release() {
	if d.removeBallast() {
		time.Sleep(resumeWithin)
	}
}

// isExhausted reports whether so little space is free that the stores may be unable to write a file.
func (d *disk) isExhausted() bool {
	u, err := d.n.dir.FS.GetDiskUsage(d.n.dir.Path)
	return d.Room() < 0 || err == nil && limit.Bytes(u.AvailBytes) < 2*ballastSize
}

// isStalled reports whether a store is failing to write for lack of space.
func (d *disk) isStalled() bool {
	return d.isExhausted() && errors.Join(d.n.Tables.Err(), d.n.Views.Err(), d.n.Columnar.Err()) != nil
}

// isFull reports whether appends are refused or stores wait for space. A log in a Kafka cluster accepts appends however full this disk is.
func (d *disk) isFull() bool { return d.Room() < 0 || d.isStalled() }

// checkTemporaryRoom refuses new rows of temporary tables, which bypass the log and would otherwise take the space of the stores.
func (d *disk) checkTemporaryRoom() error {
	if d.roomOfFiles() < 0 {
		return errs.SQL(codes.DiskFull, "the disk is full, so temporary tables cannot be written").WithHint("Free some space; no restart is needed.")
	}
	return nil
}

// roomOfFiles is Room, also for a node whose log is in a Kafka cluster and so keeps no reserve on this disk.
func (d *disk) roomOfFiles() limit.Bytes {
	if !d.n.traits.ExternalLog {
		return d.Room()
	}
	u, err := d.n.dir.FS.GetDiskUsage(d.n.dir.Path)
	if err != nil {
		return d.Room()
	}
	return limit.Bytes(u.AvailBytes) - 2*ballastSize
}

// AwaitStores implements session.Disk. It calls wait, and cancels it once stallTimeout has passed and a store cannot write for lack of
// space.
func (d *disk) AwaitStores(ctx context.Context, wait func(context.Context) error) error {
	bounded, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(stallTimeout, func() {
		for bounded.Err() == nil && !d.isStalled() {
			clock.Sleep(bounded, watchEvery)
		}
		cancel()
	})
	defer timer.Stop()
	err := wait(bounded)
	if err != nil && bounded.Err() != nil && ctx.Err() == nil {
		return errs.SQL(codes.DiskFull, "tables and views cannot be brought up to date while the disk is full").WithHint("Free some space; no restart is needed.")
	}
	return err
}

// boundStop ends the process if its shutdown, which begins when the context serving ends, hangs on a store that has no space. The log has
// every commit, so the next start recovers as after a crash.
func (d *disk) boundStop(serving, running context.Context) {
	select {
	case <-serving.Done():
	case <-running.Done():
	}
	for clock.Sleep(running, stopTimeout) {
		if err := errors.Join(d.n.Tables.Err(), d.n.Views.Err()); err != nil && d.isExhausted() {
			d.n.fatal(err)
		}
	}
}

// removeBallast removes the ballast, the file that reserves space, if less space than its size is free.
func (d *disk) removeBallast() (removed bool) {
	d.ballast.Lock()
	defer d.ballast.Unlock()
	u, err := d.n.dir.FS.GetDiskUsage(d.n.dir.Path)
	return err == nil && limit.Bytes(u.AvailBytes) < ballastSize && d.n.dir.FS.Remove(d.n.dir.Join(ballastName)) == nil
}

// createBallast creates the file that reserves space, if it is missing and there is room to spare. On a file system that cannot
// preallocate, it reserves nothing.
func (d *disk) createBallast() {
	d.ballast.Lock()
	defer d.ballast.Unlock()
	path := d.n.dir.Join(ballastName)
	if _, err := d.n.dir.FS.Stat(path); !errors.Is(err, os.ErrNotExist) || d.roomOfFiles() < 2*ballastSize {
		return
	}
	if f, err := d.n.dir.FS.Create(path, vfs.WriteCategory); err == nil {
		_ = errors.Join(f.Preallocate(0, int64(ballastSize)), f.Close())
	}
}

// adjustBallast removes the ballast, the file that reserves space, if the log could free space after a checkpoint, but the stores have no
// space for that checkpoint. Otherwise it puts the ballast back.
func (d *disk) adjustBallast() {
	isHeld := func(u broker.Usage) bool { return u.Held > 0 }
	if d.isStalled() && slices.ContainsFunc(d.n.parts.Files.Usage(), isHeld) {
		d.removeBallast()
		return
	}
	d.createBallast()
}

// damage is a store's first Corrupt error.
type damage struct {
	folder string
	err    error
}

// noteCheckpointDamage records damage in a checkpoint, unless err is nil.
func (d *disk) noteCheckpointDamage(err error) {
	if err != nil {
		d.checkpointDamage.CompareAndSwap(nil, &err)
	}
}

func (d *disk) listDamage() (found []damage) {
	n := d.n
	for _, one := range []damage{{"tables", n.Tables.Damage()}, {"views", n.Views.Damage()}, {"columnar", n.Columnar.Damage()}} {
		if one.err != nil {
			found = append(found, one)
		}
	}
	if err := d.checkpointDamage.Load(); err != nil {
		found = append(found, damage{"circuits", *err})
	}
	return found
}

// FindDamagedStore implements raftmember.Disk.
func (d *disk) FindDamagedStore() string {
	if found := d.listDamage(); len(found) > 0 {
		return found[0].folder
	}
	return ""
}

// Remedy returns the hint for damage. In a cluster it is the repair from the other members, which have the data. For a node without other
// members it is the argument.
func (d *disk) Remedy(alone string) string {
	if !d.n.traits.ExternalLog && len(d.n.roles.Members()) > 1 {
		return broker.RepairHint
	}
	return alone
}

func (d damage) remedy(path string) string {
	if d.folder == "circuits" {
		return "Check the disk. The views are computed again, and only tiers and final views keep what expired events had contributed. " +
			"Restore a backup if another view needs that, or if miracledb_views shows one as stopped or with a gap."
	}
	if d.folder == "tables" {
		return views.Remedy(path)
	}
	return "Run `miracledb check --repair`; a restart then clears this alarm. If it cannot repair the damage: " + views.Remedy(path)
}

// watch logs a full disk, and damage once for each store and partition. It also keeps the file that reserves space in place.
func (d *disk) watch(ctx context.Context) error {
	logged, wasFull := map[string]bool{}, false
	for {
		full := d.isFull()
		if full && !wasFull {
			d.n.slog.Error("the disk is full: writes fail or wait until there is space", "data", d.n.dir.Path)
		}
		wasFull = full
		for _, one := range d.listDamage() {
			if !logged[one.folder] {
				logged[one.folder] = true
				d.n.slog.Error("a store is damaged", "store", one.folder, "error", one.err, "remedy", d.Remedy(one.remedy(d.n.dir.Join(one.folder))))
			}
		}
		for _, one := range d.n.parts.Files.Damages() {
			if key := one.Err.Error(); !logged[key] {
				logged[key] = true
				d.n.slog.Error("the log is damaged", "topic", one.Topic, "partition", one.Partition, "error", one.Err, "remedy", d.Remedy(broker.Remedy))
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if clock.Sleep(ctx, watchEvery) {
			d.adjustBallast()
		}
	}
}

// raiseAlarms reports damage and a full disk. The errors contain paths, so only roles that may monitor the server see them.
func (d *disk) raiseAlarms(v httpapi.Viewer, raise func(severity, message, hint string)) {
	for _, one := range d.listDamage() {
		message, path := "the store "+one.folder+" is damaged", one.folder
		if v.Monitors() {
			message, path = message+": "+one.err.Error(), d.n.dir.Join(one.folder)
		}
		raise("error", message, d.Remedy(one.remedy(path)))
	}
	for _, one := range d.n.parts.Files.Damages() {
		if !v.Monitors() {
			raise("error", "the log is damaged", d.Remedy(broker.Remedy))
			break
		}
		raise("error", fmt.Sprintf("the log is damaged in partition %d of topic %q: %v", one.Partition, one.Topic, one.Err), d.Remedy(broker.Remedy))
	}
	if d.Room() < 0 {
		raise("error", "the disk is full: writes are refused", "Free some space, DROP a table, TRUNCATE one that has keep_topic = false, or shorten a retention; no restart is needed.")
	} else if d.isStalled() {
		raise("error", "the disk is full: tables and views cannot be stored", "Free some space, DROP a table, or shorten a retention; no restart is needed.")
	}
}

// explainFullDisk adds the remedy to an error that stops the server for lack of disk space.
func (n *Node) explainFullDisk(err error) error {
	if !vfs.Scarce(err) || vfs.NoDescriptors(err) {
		return err
	}
	return errs.New(errs.Unavailable, "the disk is full: %w", err).WithHint("Free space on the volume of %s, and start again: nothing is lost.", n.config.Data)
}

// fatal handles an error after which the process must stop and recover from the log. Its caller must not continue, and Open, Run and Close
// may all be waiting for that caller, so fatal ends the process itself.
func (n *Node) fatal(err error) {
	n.slog.Error("stopping: a store cannot write; free space or repair the disk, and start again", "error", err)
	select {
	case n.failed <- err:
	default:
	}
	time.Sleep(fatalGrace)
	n.config.Host.Exit()
}
