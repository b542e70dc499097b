package columnar

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	stdfs "io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/views"
)

// This file opens, runs and closes the column store. A relation's rows are in immutable Parquet files (segments) and, until the next flush,
// in memory (its tail). The manifest lists the durable segments, and each relation's Position in the log. A crash loses the tails, and the
// caller restores them by applying the ticks (batches of appends) after that Position again.

var _ views.Store = (*Store)(nil)

// Options says where the store is and how much memory it may use.
type Options struct {
	FS  vfs.FS // nil means the operating system's file system
	Dir string
	// TailDir holds the tail files, through which the analytical engine reads a tail: the rows of a relation that are not flushed yet. Open
	// removes them. The default is Dir/tail. A directory in memory (/dev/shm) is faster and just as safe, because tails are rebuilt after a
	// restart.
	TailDir string

	// RelationTail is the size in memory at which one relation's unflushed rows are flushed. It also limits the size of a Parquet row group.
	// The default is 32 MiB.
	RelationTail limit.Bytes
	// AllTails is the budget for the unflushed rows of all relations together, 128 MiB by default. When it is reached, the relations with the
	// most unflushed bytes are flushed. At twice the budget, Apply waits for the flush.
	AllTails limit.Bytes
	// Locators limits the memory of the hash tables that find the segment of a changed row. The default is 128 MiB.
	Locators limit.Bytes
	// FlushEvery is the longest time that rows stay unflushed, which bounds the replay after a crash. The default is a minute. Each call of
	// Flush restarts the timer, so Run adds no periodic flushes if the caller's checkpoints already flush more often.
	FlushEvery time.Duration
	// VerifyAtOpen limits the total size of the segments whose checksums Open verifies, 1 GiB by default. Run verifies the other segments.
	VerifyAtOpen limit.Bytes
	// TolerateDamage keeps the store working when a segment is damaged, so that only the reads of the segment's relation fail. Without it,
	// the damage makes Open or Run fail.
	TolerateDamage bool
	// SmallRows is the number of live rows below which a segment is merged into the segment of the next flush. The default is 65,536.
	SmallRows int64
	// Bind attaches the catalog's definition to an enum type. The store needs it to fill in the default of an enum column for the rows that
	// were stored before the column was added. It may be nil if there are no enums.
	Bind func(row.Type) row.Type
}

func (o *Options) defaults() {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.TailDir == "" {
		o.TailDir = o.FS.PathJoin(o.Dir, "tail")
	}
	if o.RelationTail == 0 {
		o.RelationTail = 32 * limit.MiB
	}
	if o.AllTails == 0 {
		o.AllTails = 128 * limit.MiB
	}
	if o.Locators == 0 {
		o.Locators = 128 * limit.MiB
	}
	if o.FlushEvery == 0 {
		o.FlushEvery = time.Minute
	}
	if o.VerifyAtOpen == 0 {
		o.VerifyAtOpen = limit.GiB
	}
	if o.SmallRows == 0 {
		o.SmallRows = 64 << 10
	}
}

// Store is an open column store. Only one goroutine calls Apply. The other methods may be called from any goroutine.
type Store struct {
	damage  atomic.Pointer[error] // the error of the first damaged segment that was found
	retired atomic.Uint64         // the number of flushes that have replaced files with expired rows

	opts Options
	fs   vfs.FS
	dir  string // the directory of the segment files

	flushRequests chan struct{} // asks Run for a flush
	flushTicker   *time.Ticker  // triggers the periodic flush (Options.FlushEvery)

	published versionSlot

	// flushing is held for the duration of a flush. A goroutine that needs both mutexes locks flushing before apply.
	flushing iolock.Mutex
	// flushedChanges is the value that apply.sourceChanges had at the last successful call of apply.flushSource. While the two are equal, a
	// flush skips that call. The mutex flushing guards it.
	flushedChanges uint64

	// apply is a mutex together with the mutable state of the relations, which it guards. A flush holds it only briefly, once to set aside
	// the rows to write, and once to swap in the new segments.
	apply struct {
		sync.Mutex
		seed           uint64
		position       delta.Position // the Position of the last applied tick
		consistentFrom delta.Position // the highest Position of any relation at Open, which a replay must reach before the store is readable
		durable        delta.Position // the manifest's Position, which also applies to the relations that the manifest does not list
		nextFile       uint64
		relations      map[delta.RelationID]*relation
		rewrites       map[uint64]*Rewrite // by the tokens of Rewrite.Offer
		garbage        []*refCount         // files that the newest manifest names, and the next one will not
		memory         int64               // the bytes of unflushed rows in all relations
		hold           func(delta.RelationID) (delta.Position, bool)
		failed         error
		flushErr       error // the error of the last flush, or nil

		// flushSource flushes the store from which append-only views get their rows. DeriveFrom sets it.
		flushSource func() error
		// sourceChanges counts the changes that must not become durable before flushSource has run. These are the changes of append-only
		// views, and the changes of ticks that are only partly applied.
		sourceChanges uint64

		// These sets save each tick from visiting every relation. The set changed has the relations that differ from what readers last
		// received. The set due has the relations with enough unflushed rows for a flush. The set unfinished has the relations that may have
		// rows of a partly applied tick.
		changed, due, unfinished relationSet
		// droppedFrom has the relations that a replay has dropped in a tick at or below the manifest's Position. Each maps to the Position
		// that the relation had on disk. Later ticks of the replay may fill such a relation again, with rows that the manifest lacks. They
		// are skipped only up to the Position in this map.
		droppedFrom map[delta.RelationID]delta.Position
	}
}

// These are the values of Store.flush's parameter all.
const (
	allChanged     = true
	overBudgetOnly = false
)

type relationSet map[delta.RelationID]bool

// fileError turns an error of the file system into an Unavailable error that names the operation and the file. An error that already has a
// kind other than Internal is returned unchanged.
func fileError(op, path string, err error) error {
	if errs.KindOf(err) != errs.Internal {
		return err
	}
	return errs.New(errs.Unavailable, "columnar: %s %s: %w", op, path, err).
		WithHint("Check that the disk has space and works, and that there are file descriptors (ulimit -n); nothing is lost, the log has it.")
}

// Open opens the store in opts.Dir, creating it when there is none. Errors: Corrupt with the path of a file that differs from what was
// written.
func Open(opts Options) (*Store, error) {
	opts.defaults()
	s := &Store{opts: opts, fs: opts.FS, dir: opts.FS.PathJoin(opts.Dir, "segments"), flushTicker: time.NewTicker(opts.FlushEvery), flushRequests: make(chan struct{}, 1)}
	s.apply.relations = map[delta.RelationID]*relation{}
	s.apply.changed, s.apply.due, s.apply.unfinished = relationSet{}, relationSet{}, relationSet{}
	s.apply.rewrites = map[uint64]*Rewrite{}
	s.apply.droppedFrom = map[delta.RelationID]delta.Position{}
	for _, dir := range []string{opts.Dir, s.dir, opts.TailDir} {
		if err := vfs.MakeDir(s.fs, dir); err != nil {
			return nil, fileError("create", dir, err)
		}
	}
	m, err := readManifest(s.fs, opts.Dir)
	if err != nil {
		return nil, err
	}
	files, err := s.fs.List(s.dir)
	if err != nil {
		return nil, fileError("list", s.dir, err)
	}
	if m == nil {
		if err := s.create(files); err != nil {
			return nil, err
		}
	} else if err := s.load(m, files); err != nil {
		s.closeSegments()
		return nil, err
	}
	if err := s.cleanTails(); err != nil {
		s.closeSegments()
		return nil, err
	}
	s.publish()
	return s, nil
}

// create writes the first manifest of a new store. It does so before any segment exists, so segments without a manifest prove damage.
func (s *Store) create(files []string) error {
	for _, name := range files {
		if strings.HasSuffix(name, ".parquet") {
			return damageError(s.fs.PathJoin(s.opts.Dir, manifestName), errors.New("it is missing, but there are segments"))
		}
	}
	var seed [8]byte
	rand.Read(seed[:])
	s.apply.seed = binary.LittleEndian.Uint64(seed[:])
	if _, err := writeManifest(s.fs, s.opts.Dir, &manifest{Seed: s.apply.seed}); err != nil {
		return fileError("write the manifest in", s.opts.Dir, err)
	}
	return nil
}

// load opens the files that the manifest names, and removes all other files, which an unfinished flush has left.
func (s *Store) load(m *manifest, files []string) error {
	a := &s.apply
	a.seed, a.nextFile, a.durable = m.Seed, m.NextFile, m.Position
	a.position, a.consistentFrom = m.Position, m.Position
	named := map[string]bool{}
	budget := int64(s.opts.VerifyAtOpen)
	for _, mr := range m.Relations {
		r, err := s.loadRelation(mr, named, &budget)
		if err != nil {
			return err
		}
		// Any relation may have rows of a partly applied tick. The end of a tick removes those that have none from the set unfinished.
		a.relations[r.id], a.unfinished[r.id] = r, true
		s.noteChange(r)
		// The store starts at the lowest Position of any relation, and becomes readable at the highest.
		if mr.Position.Less(a.position) {
			a.position = mr.Position
		}
		a.consistentFrom = maxPosition(a.consistentFrom, maxPosition(mr.Position, r.history.Rewritten))
	}
	for _, name := range files {
		if !named[name] {
			if err := s.fs.Remove(s.fs.PathJoin(s.dir, name)); err != nil {
				return fileError("remove", name, err)
			}
		}
	}
	return nil
}

// loadRelation opens a relation from its entry in the manifest, and adds the names of its files to named. budget is the number of bytes that
// Open may still verify by checksum. Once it is used up, only the size of each Parquet file is checked.
func (s *Store) loadRelation(mr manifestRelation, named map[string]bool, budget *int64) (*relation, error) {
	// mr.Unfinished counts the flushed rows of a partly applied tick. The relation already has that many rows, and the replay skips as many.
	r := &relation{id: mr.ID, keyed: mr.Keyed, saved: mr, mark: mr.Mark, partialTick: partialTick{mr.Unfinished, mr.Unfinished}}
	r.history = historyOf(&mr)
	// An entry from an earlier release has no History. It gets one here, because a flush may copy r.saved into the next manifest.
	r.saved.History = r.savedHistory()
	if mr.Derived != nil {
		r.derived = new(*mr.Derived)
	}
	schemas := make([]*arrow.Schema, len(mr.Schemas))
	for i, b := range mr.Schemas {
		var err error
		if schemas[i], err = decodeSchema(b); err != nil {
			return nil, damageError(s.fs.PathJoin(s.opts.Dir, manifestName), err)
		}
	}
	r.schema = schemas[len(schemas)-1]
	for _, ms := range mr.Segments {
		g := s.newSegment(mr.ID, ms.Number, schemas[ms.Schema], ms.Rows)
		g.data, g.keys, g.appends = ms.Data, ms.Keys, ms.Appends
		r.segments = append(r.segments, &segmentState{segment: g, arrivals: ms.Arrivals})
		r.live += g.rows
		named[baseName(s.fs, g.path)] = true
		named[baseName(s.fs, g.appendsPath)] = g.appends != nil
		if g.keys != nil {
			named[baseName(s.fs, g.keyPath)] = true
			if err := g.keys.verify(s.fs, g.keyPath); err != nil {
				return nil, err
			}
			var err error
			if g.index, err = openKeys(s.fs, g.keyPath, g.rows); err != nil {
				return nil, err
			}
		}
		if *budget -= g.data.Bytes; *budget >= 0 {
			if err := s.verify(g); err != nil && !s.tolerates(err) {
				return nil, err
			}
		} else if st, err := s.fs.Stat(g.path); err != nil || st.Size() != g.data.Bytes {
			return nil, damageError(g.path, errors.Join(err, fmt.Errorf("want %d bytes", g.data.Bytes)))
		}
	}
	r.locator.setSegments(r.segments)
	if mr.Deleted != nil {
		path := s.deletedPath(mr.ID, mr.Deleted.Number)
		named[baseName(s.fs, path)] = true
		if err := readDeleted(s.fs, path, mr.Deleted.fileSum, r); err != nil {
			return nil, err
		}
	}
	return r, nil
}

func (s *Store) newSegment(rel delta.RelationID, number uint64, schema *arrow.Schema, rows int64) *segment {
	g := &segment{number: number, schema: schema, rows: rows}
	g.path = s.fs.PathJoin(s.dir, fmt.Sprintf("r%d-%d.parquet", rel, number))
	g.keyPath = s.fs.PathJoin(s.dir, fmt.Sprintf("r%d-%d.keys", rel, number))
	g.appendsPath = s.fs.PathJoin(s.dir, fmt.Sprintf("r%d-%d.appends", rel, number))
	g.refs.Store(1)
	g.free = func(obsolete bool) {
		g.index.close()
		if obsolete {
			s.fs.Remove(g.path)
			s.fs.Remove(g.keyPath) // A segment has only one of these two files, so a failed removal is expected.
			s.fs.Remove(g.appendsPath)
		}
	}
	return g
}

func (s *Store) deletedPath(rel delta.RelationID, number uint64) string {
	return s.fs.PathJoin(s.dir, fmt.Sprintf("r%d-%d.deleted", rel, number))
}

func baseName(fs vfs.FS, path string) string { return fs.PathBase(path) }

// verify checks the checksums of a segment's Parquet file and of the file that says which append brought each row. The result is cached, so a
// process checks each segment once.
func (s *Store) verify(g *segment) error {
	if err := g.damage.Load(); err != nil {
		return *err
	}
	if g.verified.Load() {
		return nil
	}
	if err := g.data.verify(s.fs, g.path); err != nil {
		return s.noteDamage(g, err)
	}
	if g.appends != nil {
		if err := g.appends.verify(s.fs, g.appendsPath); err != nil {
			return s.noteDamage(g, err)
		}
	}
	g.verified.Store(true)
	return nil
}

func (s *Store) cleanTails() error {
	names, err := s.fs.List(s.opts.TailDir)
	if err != nil {
		return fileError("list", s.opts.TailDir, err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, ".tail") {
			path := s.fs.PathJoin(s.opts.TailDir, name)
			if err := s.fs.Remove(path); err != nil && !errors.Is(err, stdfs.ErrNotExist) {
				return fileError("remove", path, err)
			}
		}
	}
	return nil
}

// Position returns the Position of the last tick applied. After Open it is the lowest Position of any relation.
func (s *Store) Position() delta.Position {
	s.apply.Lock()
	defer s.apply.Unlock()
	return s.apply.position
}

// DurablePosition returns the lowest Position of any relation in the manifest. A replay after a restart begins after that Position.
func (s *Store) DurablePosition() delta.Position {
	return s.Positions()[0]
}

// Positions returns the distinct Positions that the relations have on disk, lowest first. A replay must end a tick at each of them, because
// the store can only skip or apply a whole tick for a relation.
func (s *Store) Positions() []delta.Position {
	s.apply.Lock()
	defer s.apply.Unlock()
	all := []delta.Position{s.apply.durable}
	for _, r := range s.apply.relations {
		// Schemas is nil if the manifest does not list the relation yet.
		if r.saved.Schemas != nil {
			all = append(all, r.saved.Position)
		}
		if p := r.saved.Position; r.saved.Unfinished > 0 { // the relation has a part of the next append, and is consistent only after it
			all = append(all, delta.Position{Epoch: p.Epoch, Sequence: p.Sequence + 1})
		}
	}
	slices.SortFunc(all, delta.Position.Compare)
	return slices.Compact(all)
}

// Err returns the reason why the store has stopped, or else the error of the last flush, such as a full disk. A failed flush is retried.
func (s *Store) Err() error {
	s.apply.Lock()
	defer s.apply.Unlock()
	if s.apply.failed != nil {
		return s.apply.failed
	}
	return s.apply.flushErr
}

// Run flushes in the background until ctx ends. It does not flush on return; Close does. It returns an error only if the store has become
// unusable, for example through damage, or because it is unknown whether the manifest was replaced.
func (s *Store) Run(ctx context.Context) error {
	for verified := false; ; {
		if !verified {
			err := s.Verify(ctx)
			if err != nil && !errs.Is(err, errs.Unavailable) {
				return err
			}
			verified = err == nil // After a temporary failure, Verify runs again after the next flush.
		}
		all := false
		select {
		case <-ctx.Done():
			return nil
		case <-s.flushTicker.C:
			all = true
		case <-s.flushRequests:
		}
		err := s.flush(all)
		if err == nil {
			continue
		}
		isFatalDamage := errs.Is(err, errs.Corrupt) && !s.tolerates(err)
		if isFatalDamage || s.Stopped() != nil {
			return err
		}
	}
}

// Stopped returns the reason why the store accepts no more ticks, or nil. While it is nil, an Unavailable error of Apply or Flush is
// temporary, and the same call may succeed later.
func (s *Store) Stopped() error {
	s.apply.Lock()
	defer s.apply.Unlock()
	return s.apply.failed
}

// Verify checks the checksum of each segment that this process has not checked yet. Errors: Corrupt with the path; Unavailable while the
// process is out of file descriptors.
func (s *Store) Verify(ctx context.Context) error {
	v := s.published.acquire()
	defer v.release()
	for r := range v.relations.all() {
		for _, g := range r.Segments {
			if ctx.Err() != nil {
				return nil
			}
			if err := s.verify(g.segment); err != nil && !s.tolerates(err) {
				return err
			}
		}
	}
	return nil
}

// Close flushes the store and releases its files. Before the call, Run must have returned and all snapshots must be closed.
func (s *Store) Close() error {
	err := s.Stopped()
	if err == nil {
		err = s.flush(allChanged)
	}
	s.published.replace(nil)
	s.closeSegments()
	return err
}

// closeSegments releases all files without removing any segment.
func (s *Store) closeSegments() {
	s.apply.Lock()
	defer s.apply.Unlock()
	for _, r := range s.apply.relations {
		for _, g := range r.segments {
			g.release()
		}
		for _, t := range r.tails() {
			t.release()
		}
		s.apply.garbage = append(s.apply.garbage, r.replaced...)
	}
	for _, c := range s.apply.garbage {
		c.release()
	}
	s.apply.relations, s.apply.garbage = nil, nil
	if s.apply.failed == nil {
		s.apply.failed = errs.New(errs.Unavailable, "columnar: the store is closed")
	}
}
