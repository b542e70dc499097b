package backup

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// upkeepEvery is the longest time between two prunes, and about the time between two parts of the read-back.
const upkeepEvery = time.Hour

// keepUp takes the snapshots that Run asks for, prunes and reads the archive back, one at a time. The prunes do not depend on
// snapshots or uploads: on a full volume they are what lets those succeed again.
func (a *Archiver) keepUp(ctx context.Context, due <-chan struct{}) {
	prunes := time.NewTicker(min(a.o.SnapshotEvery, upkeepEvery))
	defer prunes.Stop()
	backoff := clock.Backoff{First: a.o.Every, Longest: longestRetry}
	for {
		share, shares, wait := a.nextShare()
		select {
		case <-ctx.Done():
			return
		case <-prunes.C:
			_ = a.Prune(ctx) // Status has the error
		case <-wait:
			_ = a.ReadBack(ctx, share, shares) // likewise
		case <-due:
			if err := a.Snapshot(ctx); err == nil {
				backoff.Reset()
			} else {
				backoff.Sleep(ctx)
			}
		}
	}
}

// nextShare returns which part of the archive is read back next, and when. The time of day decides, so that a restart or a new leader
// does not begin with the first part again.
func (a *Archiver) nextShare() (share, shares int, due <-chan time.Time) {
	if a.o.ReadBackEvery <= 0 {
		return 0, 0, nil
	}
	shares = max(1, int(a.o.ReadBackEvery/upkeepEvery))
	step := a.o.ReadBackEvery / time.Duration(shares)
	if a.readBackAt.IsZero() {
		a.readBackAt = time.Now().Truncate(step).Add(step)
	}
	return int(a.readBackAt.UnixNano() / int64(step) % int64(shares)), shares, time.After(time.Until(a.readBackAt))
}

// unlocked returns the options of the last upload. Their Store is nil until the repository has been opened.
func (a *Archiver) unlocked() CreateOptions {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.backup
}

// Snapshot takes a snapshot and prunes, while uploads continue. An Upload must have succeeded before.
func (a *Archiver) Snapshot(ctx context.Context) error {
	o := a.unlocked()
	o.role = folding
	a.writing.Lock()
	m, err := Create(ctx, o)
	a.writing.Unlock()
	a.snapshotted(ctx, m, err)
	if ctx.Err() == nil {
		a.status.change(func() { a.status.SnapshotErr = err })
	}
	a.mu.Lock()
	if m != nil || damagedRepository(err) {
		a.mu.chain, a.mu.rebuild = nil, errors.Is(err, errUnfoldable)
	}
	a.mu.Unlock()
	if pruneErr := a.Prune(ctx); err == nil {
		err = pruneErr
	}
	return err
}

// damagedRepository reports whether a backup has failed for damage in the repository, and not in the files that it copies.
func damagedRepository(err error) bool {
	return errs.Is(err, errs.Corrupt) && !errors.Is(err, errDamagedSource)
}

// clockJumped reports whether the window has moved by a jump of the clock, which holds pruning as it holds the log's retention.
func (a *Archiver) clockJumped() bool {
	jumped := a.o.Backup.Log.History().Jumped
	since := a.now().Sub(jumped)
	return !jumped.IsZero() && since >= 0 && (a.o.Keep == 0 || since < a.o.Keep)
}

// Prune removes what has left the window of each timeline.
func (a *Archiver) Prune(ctx context.Context) error {
	o, now := a.unlocked(), clock.NewManual(a.now()) // a later reading could follow a jump that clockJumped has not seen
	if o.Store == nil || a.clockJumped() {
		return nil
	}
	if a.o.Confirm != nil {
		if err := a.o.Confirm(ctx); err != nil {
			return err
		}
	}
	a.writing.Lock()
	gone, err := Prune(ctx, PruneOptions{Store: o.Store, Reach: a.o.Keep, Clock: now})
	a.writing.Unlock()
	if ctx.Err() == nil && !errors.Is(err, errLocked) { // a backup by hand has the repository, and the next prune follows soon
		a.status.change(func() { a.status.PruneErr = err })
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.backups = slices.DeleteFunc(a.mu.backups, func(m *Manifest) bool { return slices.Contains(gone.Backups, m.ID) })
	if a.mu.chain != nil {
		a.publish()
	}
	return err
}

// ReadBack checks that every object of the repository exists, and reads one of several shares of its blocks. It uploads a damaged
// block again if the server still has its contents. If the newest state stays out of reach, it asks for a snapshot. Status reports the
// damage that is left.
func (a *Archiver) ReadBack(ctx context.Context, share, shares int) error {
	a.readBackAt = time.Time{}
	o := a.unlocked()
	if o.Store == nil {
		return nil
	}
	reads := func(b *Block) bool {
		return a.unrepaired[b.object()] || int(crc32.ChecksumIEEE([]byte(b.SHA256))%uint32(shares)) == share
	}
	v, err := verifyObjects(ctx, VerifyOptions{Store: o.Store, Level: Full, reads: reads})
	if err == nil {
		err = errors.Join(v.repository.register.repair(ctx, o.Store), a.repairKey(ctx, o.Store))
	}
	if err == nil && len(v.Faults) > 0 {
		if n := o.repair(ctx, v); n > 0 {
			a.notice(fmt.Sprintf("the archive had %d damaged blocks that were uploaded again", n))
			v, err = verifyObjects(ctx, VerifyOptions{Store: o.Store, Level: Full, reads: func(b *Block) bool { return v.bad[b.object()] != nil }})
		}
	}
	if err != nil {
		return err // the uploads report a store that fails
	}
	a.unrepaired = map[string]bool{}
	for name := range v.bad {
		a.unrepaired[name] = true
	}
	var damage error
	if len(v.Faults) > 0 {
		damage = errs.New(errs.Corrupt, "%d objects, the first: %w", len(v.Faults), v.Faults[0])
		a.notice("the archive has damage that this server cannot repair: " + damage.Error())
	}
	a.status.change(func() { a.status.Damage = damage })
	if c := v.repository.chains[timelineOf(o.Log)]; c != nil && (c.damage != nil || v.blocksRestoreOf(c)) {
		return a.Snapshot(ctx)
	}
	return nil
}

func (a *Archiver) repairKey(ctx context.Context, s Store) error {
	e, ok := s.(*encrypted)
	if !ok {
		return nil
	}
	repaired, err := e.repairKey(ctx)
	if repaired && err == nil {
		a.notice("the archive's object " + keyObject + " was missing or damaged, and has been written again")
	}
	return err
}

// blocksRestoreOf reports whether the chain's snapshot, or an append after it, is in a damaged block.
func (v *verifying) blocksRestoreOf(c *chain) bool {
	for _, n := range v.bad {
		if n.appends && c.base.Snapshot.At.Less(n.block.Last.Position) && n.timeline == c.base.Timeline {
			return true
		}
	}
	return slices.ContainsFunc(c.index.blocks(), func(b Block) bool { return v.bad[b.object()] != nil })
}

// repair uploads the damaged blocks again whose contents the server still has, and returns how many. A block is written only if it
// has the SHA-256 that its backups expect, so all of them are whole again.
func (o *CreateOptions) repair(ctx context.Context, v *verifying) (repaired int) {
	var image *Image
	for _, n := range v.bad {
		restore := func(b Block, raw []byte) error {
			if stored := b.seal(raw); b.SHA256 == n.block.SHA256 && o.Store.Put(ctx, n.block.object(), stored) == nil {
				repaired++
			}
			return nil
		}
		if n.appends {
			o.rebuildBlock(ctx, n.block, restore)
			continue
		}
		if image == nil {
			var err error
			if image, err = o.Snapshot(ctx); err != nil {
				return repaired // the damage is reported, and so is a snapshot that fails
			}
			defer func() { _ = image.Close() }() // a start removes what is left
		}
		if file, err := image.fs().Open(filepath.Join(image.Dir, n.file)); err == nil {
			raw := make([]byte, n.block.Raw)
			if _, err := file.ReadAt(raw, n.offset); err == nil {
				_ = restore(Block{}, raw)
			}
			_ = file.Close()
		}
	}
	return repaired
}

// rebuildBlock cuts the appends that a block holds into blocks again, as far as the log has them.
func (o *CreateOptions) rebuildBlock(ctx context.Context, of *Block, full func(Block, []byte) error) {
	b := builder{size: o.blockSize, full: full}
	at := log.Position{Epoch: of.First.Epoch, Sequence: of.First.Sequence - 1}
	for at.Sequence < of.Last.Sequence && of.Last.Sequence <= o.Log.End().Sequence {
		entries, err := o.Log.ReadFrom(ctx, at, readBytes)
		if errors.Is(err, log.ErrHistoryRemoved) && at.Sequence < of.First.Sequence && at.Epoch > 0 { // the block begins an epoch
			at.Epoch--
			continue
		}
		if err != nil {
			return
		}
		for i := 0; i < len(entries) && at.Sequence < of.Last.Sequence; i++ {
			at = entries[i].Position
			if b.add(&entries[i]) != nil {
				return
			}
		}
	}
	_ = b.flush() // full returns no error
}
