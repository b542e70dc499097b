package backup

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/log"
)

// An archive is a continuous backup, like PostgreSQL's WAL archive. A segment is a numbered object that describes the appends since the
// segment before it; it is unrelated to the log's segment files. A chain is a base backup with the segments that follow it. The hold is the
// pin with which the log keeps the records that have not been uploaded.

const (
	// segmentBytes is the approximate limit on the bytes of appends in one segment, so that a backlog becomes restorable step by step.
	segmentBytes = 64 << 20
	// segmentsPerSnapshot bounds what a restore or a new leader reads before it can begin.
	segmentsPerSnapshot = 8192
	// idleSegment is the longest time between two segments. An idle log gets empty segments, which extend the time that can be restored.
	idleSegment = time.Minute
	// lostRaces is how often one upload reads the chain again, because its next number was taken.
	lostRaces = 3
	// longestRetry bounds the pause after a snapshot has failed, which doubles.
	longestRetry = time.Minute
)

// ArchiveOptions say what an Archiver copies, and how often.
type ArchiveOptions struct {
	// Backup makes the snapshots. Its Log, which keeps holds, and its Store are the archive's.
	Backup CreateOptions
	// Every is the time between two uploads, SnapshotEvery that between two snapshots.
	Every, SnapshotEvery time.Duration
	// Keep is how far back a restore can go; 0: nothing is pruned.
	Keep time.Duration
	// ReadBackEvery is the time in which every block of the repository is read back once; 0: never.
	ReadBackEvery time.Duration
	// MaxLag is how many bytes of expired records the log keeps while the store fails; 0: the bound of every hold.
	MaxLag int64
	// Confirm returns once the log has everything that was acknowledged before the call. It may be nil.
	Confirm func(context.Context) error
	// Snapshotted is called with the outcome of each snapshot. It may be nil.
	Snapshotted func(*Manifest, error)
	// Changed is called with the error when uploads begin to fail, and with nil when they work again. It may be nil.
	Changed func(error)
	// Notice is called with a sentence about damage that was found or repaired. It may be nil.
	Notice func(text string)
}

// ArchiveStatus is what an Archiver knows.
type ArchiveStatus struct {
	// Every time from From to Until can be restored. Both are zero until the first snapshot is known.
	From, Until time.Time
	// Position is the last archived append, Snapshot the newest snapshot.
	Position log.Position
	Snapshot Snapshot
	// Lag is for how long appends have been waiting for their upload.
	Lag time.Duration
	// Gap is when the log was last found to have lost records before their upload; zero: never.
	Gap time.Time
	// Restarted is when the archive was last found emptied or damaged, and so had to begin again; zero: never.
	Restarted time.Time
	// Err is why the last upload has failed or is being retried. SnapshotErr and PruneErr are why the last snapshot and prune have failed.
	Err, SnapshotErr, PruneErr error
	// Damage is what the last read-back has found and could not repair.
	Damage error
	Standing
}

// Archiver copies a log into a repository as it grows, takes snapshots and prunes. Commits never wait for it. Segments are numbered
// densely and written with Create, so the leaders of a cluster need no lock to follow each other.
type Archiver struct {
	o      ArchiveOptions
	status archiveStatus
	// writing keeps the archiver's own snapshots and prunes from competing for the repository's lock. Its holder never waits for mu.
	writing iolock.Mutex
	// readBackAt is when the next read-back is due, and unrepaired are the damaged blocks that it reads again. Only keepUp uses them.
	readBackAt time.Time
	unrepaired map[string]bool
	mu         struct {
		iolock.Mutex
		backup   CreateOptions // with the unlocked store
		chain    *chain        // nil: it must be read
		backups  []*Manifest   // the repository's backups when chain was read
		register *register
		// rebuild makes the next chain begin with a full backup.
		rebuild bool
		active  time.Time // of the last segment that had anything
		// agingSince is from when the age of the snapshot agingID counts. After a wrong clock was corrected, snapshots are dated in the future,
		// and their age counts from when that was noticed.
		agingID    string
		agingSince time.Time
	}
}

type archiveStatus struct {
	sync.Mutex
	ArchiveStatus
	complete time.Time // the archive had every append then
}

func (s *archiveStatus) change(f func()) {
	s.Lock()
	defer s.Unlock()
	f()
}

// NewArchiver starts nothing.
func NewArchiver(o ArchiveOptions) *Archiver {
	if o.Backup.Clock == nil {
		o.Backup.Clock = clock.System{}
	}
	o.Backup.blockSize = cmp.Or(o.Backup.blockSize, blockSize)
	if snapshot := o.Backup.Snapshot; o.Confirm != nil { // a backup, too, says until when it knows the log
		o.Backup.Snapshot = func(ctx context.Context) (*Image, error) {
			if err := o.Confirm(ctx); err != nil {
				return nil, errs.New(errs.Unavailable, "%w", err)
			}
			return snapshot(ctx)
		}
	}
	a := &Archiver{o: o}
	a.status.complete, a.mu.active = a.now(), a.now()
	if h, ok := a.hold(); ok && !h.Since.IsZero() { // appends were waiting before this process began
		a.status.complete = h.Since
	}
	return a
}

func (a *Archiver) now() time.Time { return a.o.Backup.Clock.Now().UTC() }

// Status never waits for the store.
func (a *Archiver) Status() (s ArchiveStatus) {
	a.status.change(func() {
		if s = a.status.ArchiveStatus; s.Position != a.o.Backup.Log.End() {
			s.Lag = max(0, a.now().Sub(a.status.complete))
		}
	})
	return s
}

// Run archives until ctx ends. It retries whatever fails, and Status has the reason.
func (a *Archiver) Run(ctx context.Context) error {
	var snapshots sync.WaitGroup
	defer snapshots.Wait()
	due := make(chan struct{}) // unbuffered: a request during a snapshot is dropped
	upkeep := ctx
	snapshots.Go(func() { a.keepUp(upkeep, due) })
	ticker := time.NewTicker(a.o.Every)
	defer ticker.Stop()
	ctx = NotifyRetries(ctx, func(err error) { // an outage is an alarm, and bounds the hold, while a request is still being retried
		a.report(upkeep, err)
		a.boundLag(upkeep)
	})
	backoff := clock.Backoff{First: a.o.Every, Longest: longestRetry}
	for ctx.Err() == nil {
		err := a.Upload(ctx)
		if errs.Is(err, errs.NotFound) {
			if err = a.begin(ctx); err == nil {
				continue
			}
			a.report(ctx, err)
			backoff.Sleep(ctx)
			continue
		}
		backoff.Reset()
		if err != nil {
			a.boundLag(ctx)
		} else if a.snapshotDue() {
			select {
			case due <- struct{}{}:
			default:
			}
		}
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
	return nil
}

func (a *Archiver) report(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	var before error
	a.status.change(func() { before, a.status.Err = a.status.Err, err })
	if a.o.Changed != nil && ((before == nil) != (err == nil) || err != nil && errs.KindOf(before) != errs.KindOf(err)) {
		a.o.Changed(err)
	}
}

// boundLag releases the hold when it keeps too much. The next segment then records a gap, and a snapshot follows.
func (a *Archiver) boundLag(ctx context.Context) {
	if h, ok := a.hold(); ok && a.o.MaxLag > 0 && h.Bytes > a.o.MaxLag {
		_ = a.o.Backup.Log.(log.Holder).Release(ctx, h.Repo) // it is tried again after the next failure
	}
}

// Upload archives every append that was acknowledged before the call. Errors: NotFound (there is no whole archive to continue),
// Conflict (it is another server's), Denied (the key), Unavailable.
func (a *Archiver) Upload(ctx context.Context) (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err = a.upload(ctx); !errs.Is(err, errs.NotFound) {
		a.report(ctx, err)
	}
	return err
}

func (a *Archiver) upload(ctx context.Context) error {
	var goal log.Position
	for lost := 0; lost < lostRaces; {
		if err := a.load(ctx); err != nil {
			return err
		}
		end, err := a.writeSegment(ctx)
		switch goal = cmp.Or(goal, end); {
		case err != nil:
			return err
		case a.mu.chain == nil:
			lost++
		case !a.mu.chain.To.Less(goal):
			return a.followRegister(ctx)
		}
	}
	return errs.New(errs.Unavailable, "another server keeps writing the archive in %s", a.o.Backup.Store.URL())
}

// load reads the chain unless it is known, and checks that the log continues it.
func (a *Archiver) load(ctx context.Context) (err error) {
	o := &a.mu.backup
	if c := a.mu.chain; c != nil {
		if _, err := o.Store.Stat(ctx, c.base.object()); !errs.Is(err, errs.NotFound) { // segments without it are useless
			return err
		}
		a.mu.chain = nil
	}
	held, _ := a.hold() // before the repository is read, since a former leader may still move it
	r, err := a.open(ctx)
	if err == nil {
		err = o.checkCluster(r)
	}
	if err == nil && a.o.Confirm != nil {
		err = a.o.Confirm(ctx)
	}
	if err != nil {
		return err
	}
	c := r.chains[timelineOf(o.Log)]
	whole := c != nil && c.damage == nil && !a.mu.rebuild
	if whole {
		if err := o.checkChain(ctx, c); err != nil {
			return err
		}
	}
	if !whole && (c != nil || !a.Status().From.IsZero()) || !r.reaches(timelineOf(o.Log), held.After) {
		a.noteLoss(a.now())
	}
	if err := a.claimRepository(ctx, r); err != nil {
		return err
	}
	if !whole {
		a.status.change(func() { a.status.From, a.status.Until = time.Time{}, time.Time{} })
		return errs.New(errs.NotFound, "%s has no whole archive of this server", o.Store.URL())
	}
	a.mu.chain, a.mu.backups = c, r.backups
	a.publish()
	return nil
}

// open unlocks and reads the repository. After a Rekey, or the loss of both key objects, it goes on with the repository's own key, as long
// as that decrypts a backup.
func (a *Archiver) open(ctx context.Context) (*inventory, error) {
	o := a.o.Backup
	store, err := Unlock(ctx, o.Store, o.Key, true)
	if before := a.mu.backup.Store; (errs.Is(err, errs.Denied) || errs.Is(err, errs.Invalid)) && before != nil && o.Key != nil {
		if r, rerr := readRepository(ctx, before); rerr != nil {
			return nil, rerr
		} else if len(r.backups) > 0 {
			return r, a.repairKey(ctx, before)
		}
	}
	if err != nil {
		return nil, err
	}
	a.mu.backup = o
	a.mu.backup.Store = store
	return readRepository(ctx, store)
}

// begin takes the snapshot at which a chain begins. This archiver writes no segment meanwhile, so the segment number that the snapshot
// records stays the highest.
func (a *Archiver) begin(ctx context.Context) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	o := a.mu.backup
	o.role, o.Full = beginning, a.mu.rebuild
	a.writing.Lock()
	m, err := Create(ctx, o)
	a.writing.Unlock()
	a.mu.chain, a.mu.active = nil, a.now()
	if errors.Is(err, errBegun) {
		return nil
	}
	a.mu.rebuild = err != nil && (o.Full || damagedRepository(err))
	a.snapshotted(ctx, m, err)
	if err == nil {
		a.status.change(func() { a.status.SnapshotErr = nil })
	}
	return err
}

func (a *Archiver) snapshotted(ctx context.Context, m *Manifest, err error) {
	if a.o.Snapshotted != nil && ctx.Err() == nil {
		a.o.Snapshotted(m, err)
	}
}

// writeSegment writes the next segment, if one is needed. It returns the log's end.
func (a *Archiver) writeSegment(ctx context.Context) (end log.Position, err error) {
	o, c, now := a.mu.backup, a.mu.chain, a.now()
	// A leader that was deposed unawares must not record that nothing has happened until now.
	if a.o.Confirm != nil {
		if err := a.o.Confirm(ctx); err != nil {
			return end, errs.New(errs.Unavailable, "%w", err)
		}
	}
	end = o.Log.End()
	s, changed, err := o.nextSegment(ctx, c, end, now)
	if err != nil {
		return end, err
	}
	if changed {
		a.mu.active = now
	}
	if changed || now.Sub(c.Covered) >= min(now.Sub(a.mu.active)/4, idleSegment) {
		if won, err := a.store(ctx, s); err != nil || !won {
			return end, err
		}
		a.publish()
	}
	if len(s.Blocks) > 0 {
		if err := o.Log.Pin(log.HoldPrefix+o.Store.URL(), c.To.Position); err != nil {
			return end, errs.New(errs.Unavailable, "%w", err)
		}
	}
	a.status.change(func() {
		a.status.complete = c.Covered
		if c.To.Position == end {
			a.status.complete = now
		}
	})
	return end, nil
}

// nextSegment uploads the appends after a chain, up to end at most, and describes them.
func (o *CreateOptions) nextSegment(ctx context.Context, c *chain, end log.Position, now time.Time) (s *segment, changed bool, err error) {
	m := &Manifest{Summary: Summary{Prior: c.Prior, To: c.To, ToTime: c.ToTime}, Topics: c.Topics}
	if c.To.Position != end {
		o.segment, o.maxBytes = archiveBlockFolder+archivePath(c.base.Timeline, c.Number+1), cmp.Or(o.maxBytes, segmentBytes)
		if err := o.copyLog(ctx, m, &origin{known: &known{}, topics: c.Topics}, end); errs.Is(err, errs.NotFound) {
			return nil, false, errs.New(errs.Unavailable, "reading the log: %w", err)
		} else if err != nil {
			return nil, false, err
		}
	}
	s = &segment{Link: Link{c.Number + 1, c.SHA256, m.Prior, m.To, m.ToTime, m.ToTime}, Blocks: m.Blocks, Points: m.Points}
	if m.To.Position == end && now.After(s.Covered) {
		s.Covered = now
	}
	return s, s.describe(&c.LinkState, m.Topics, o.Log.History()), nil
}

// store creates a segment. If its number is taken, by a former leader or by a request whose answer was lost, the chain continues with that one.
func (a *Archiver) store(ctx context.Context, s *segment) (won bool, err error) {
	o, c := &a.mu.backup, a.mu.chain
	data, err := s.encode()
	if err != nil {
		return false, err
	}
	switch err := o.Store.Create(ctx, segmentObject(c.base.Timeline, s.Number), data); {
	case errs.Is(err, errs.Exists):
		a.mu.chain = nil
		return false, nil
	case err != nil:
		return false, errs.New(errs.Unavailable, "%w", err)
	}
	before := lastGap(c.Topics)
	if err := c.add(data); err != nil {
		a.mu.chain = nil
		return false, err
	}
	if lastGap(c.Topics).To > before.To {
		a.status.change(func() { a.status.Gap = a.now() })
	}
	return true, nil
}

// lastGap returns the gap that ends last; zero: there is none.
func lastGap(topics []Topic) (last Gap) {
	for _, t := range topics {
		if n := len(t.Gaps); n > 0 && t.replayed(true) && t.Gaps[n-1].To > last.To {
			last = t.Gaps[n-1]
		}
	}
	return last
}

// publish updates the status from the chain. It reports the newest range of restorable times that has no gap.
func (a *Archiver) publish() {
	c := a.mu.chain
	oldest, until, gap := c.base, c.Covered, lastGap(c.Topics)
	if gap.To > c.base.replayedFrom() {
		until = gap.Time.Add(-time.Nanosecond)
	}
	for range a.mu.backups {
		b := previous(oldest, a.mu.backups)
		if b == nil || b.ID != oldest.Previous || b.Snapshot == nil || !b.Snapshot.Log || gap.To > b.replayedFrom() || b.Timeline != c.base.Timeline {
			break
		}
		oldest = b
	}
	a.status.change(func() {
		s := &a.status
		s.From, s.Until, s.Position, s.Snapshot = oldest.Snapshot.Time, until, c.To.Position, *c.base.Snapshot
		if s.Until.Before(s.From) {
			s.From, s.Until = c.base.Covered, c.base.Covered
		}
	})
}

func (a *Archiver) snapshotDue() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	c, now := a.mu.chain, a.now()
	if c == nil {
		return false
	}
	if a.mu.agingID != c.base.ID {
		a.mu.agingID, a.mu.agingSince = c.base.ID, c.base.Created
	}
	if now.Before(a.mu.agingSince) {
		a.mu.agingSince = now
	}
	return now.Sub(a.mu.agingSince) >= a.o.SnapshotEvery || c.Number-c.base.Archive.Number >= segmentsPerSnapshot || lastGap(c.Topics).To > c.base.replayedFrom()
}
