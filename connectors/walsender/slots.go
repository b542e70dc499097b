package walsender

import (
	"cmp"
	"context"
	"errors"
	"hash/fnv"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

const (
	// MaxSlots bounds the slots of all databases, since each change of the catalog and each checkpoint goes through them.
	MaxSlots = 200
	// DefaultMaxLag is the default of Options.MaxLag.
	DefaultMaxLag = 7 * 24 * time.Hour
	// releasePause is the time between two attempts to get a slot that is in use.
	releasePause = 20 * time.Millisecond
)

var validName = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

// Options are the parts that Slots work with.
type Options struct {
	Log           log.Log
	Catalog       *catalog.Catalog
	Tables, Views *heap.Store
	Bus           *bus.Bus
	Clock         clock.Clock
	// System returns a text that identifies the database system.
	System func() string
	// MaxLag is for how long a slot keeps the changes that its subscriber has not confirmed.
	MaxLag time.Duration
}

// Slots are the replication slots as one node knows them.
type Slots struct {
	o          Options
	ledger     ledger
	replayCuts []log.Position
	cuts       cutRecorder
	mu         struct {
		sync.Mutex
		// inUse has the slots that sessions have, by name.
		inUse map[string]*slot
		// copied is the log's end when the last copy of a table ended.
		copied log.Position
	}
}

// slot is a slot while a session has it. Slots.mu guards its fields.
type slot struct {
	name string
	pid  int32
	// stored is what the log has, or would have if the slot were not temporary.
	stored      entry
	isTemporary bool
	// progress is nil unless the slot's changes are being sent.
	progress *progress
}

// Open reads the slots from the log.
func Open(o Options) (s *Slots, err error) {
	o.MaxLag, o.Clock = cmp.Or(o.MaxLag, DefaultMaxLag), clock.OrSystem(o.Clock)
	s = &Slots{o: o, ledger: ledger{log: o.Log}}
	s.mu.inUse = map[string]*slot{}
	s.replayCuts, err = s.loadCuts(context.Background())
	return s, err
}

// Term is the Slots of one leadership term. It implements session.Slots.
type Term struct {
	*Slots
	log         log.Log
	createTopic func(ctx context.Context, name string, partitions int32, config map[string]string) (log.Topic, error)
}

// In returns the slots for the sessions of a term, which append through l.
func (s *Slots) In(l log.Log, createTopic func(context.Context, string, int32, map[string]string) (log.Topic, error)) *Term {
	return &Term{s, l, createTopic}
}

// System implements session.Slots.
func (s *Slots) System() uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(s.o.System()))
	return h.Sum64() >> 1 // Some clients read a signed number.
}

// Create implements session.Slots.
func (t *Term) Create(ctx context.Context, by session.SlotUser, o sql.SlotOptions) (held, error) {
	if err := t.checkNew(o); err != nil {
		return nil, err
	}
	if _, ok := t.ledger.partition(); !ok {
		if _, err := t.createTopic(ctx, log.SlotsTopic, 1, topicConfig); err != nil && !errs.Is(err, errs.Exists) {
			return nil, err
		}
	}
	// The slot keeps the history while it waits for its version.
	e := entry{Database: by.Database, Confirmed: t.o.Log.End(), Time: t.o.Clock.Now()}
	e.Copies = o.Snapshot == sql.UseSnapshot || o.Temporary && o.Snapshot == sql.ExportSnapshot
	sl := &slot{name: o.Name, pid: by.PID, stored: e, isTemporary: o.Temporary}
	if err := t.add(ctx, sl); err != nil {
		return nil, err
	}
	v, err := t.acquire(ctx, e.Confirmed, func(snap *catalog.Snapshot) []*catalog.Relation { return relationsOf(snap, &e) })
	if err != nil {
		t.forget(sl)
		return nil, err
	}
	e.Confirmed = v.Value.At
	err = t.store(ctx, sl, e)
	t.release(sl)
	if err != nil {
		_ = v.Release() // It only closes snapshots.
		return nil, err
	}
	return v, nil
}

func (t *Term) checkNew(o sql.SlotOptions) error {
	switch {
	case !validName.MatchString(o.Name):
		return errs.SQL(codes.InvalidName, "invalid replication slot name %.100q", o.Name).
			WithHint("Use up to 63 lower case letters, numbers and underscores.")
	case o.Plugin != "pgoutput":
		return errs.SQL(codes.FeatureNotSupported, "output plugin %.100q is not supported", o.Plugin).WithHint("Use pgoutput.")
	case o.TwoPhase:
		return errs.SQL(codes.FeatureNotSupported, "two-phase decoding is not supported")
	case log.LevelOf(t.o.Log) < log.LevelExact:
		return errs.SQL(codes.FeatureNotSupported, "replication slots are not supported until all members of the cluster are upgraded")
	}
	return nil
}

// add gives a new slot to its session.
func (s *Slots) add(ctx context.Context, sl *slot) error {
	if err := s.ledger.load(ctx, nil); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.allLocked()
	if _, exists := all[sl.name]; exists {
		return errs.SQL(codes.DuplicateObject, "replication slot %q already exists", sl.name)
	}
	if len(all) >= MaxSlots {
		return errs.SQL(codes.ConfigurationLimitExceeded, "all replication slots are in use").WithHint("Free one with pg_drop_replication_slot().")
	}
	s.mu.inUse[sl.name] = sl
	return nil
}

// take gives an existing slot to a session, which must release it.
func (s *Slots) take(ctx context.Context, name string, pid int32) (*slot, error) {
	if err := s.ledger.load(ctx, nil); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch sl := s.mu.inUse[name]; {
	case sl == nil:
	case sl.pid == pid:
		return sl, nil
	default:
		return nil, errs.SQL(codes.ObjectInUse, "replication slot %q is active for PID %d", name, sl.pid)
	}
	e, exists := s.ledger.slots()[name]
	if !exists {
		return nil, errs.SQL(codes.UndefinedObject, "replication slot %.100q does not exist", name)
	}
	s.mu.inUse[name] = &slot{name: name, pid: pid, stored: e}
	return s.mu.inUse[name], nil
}

// release frees a slot for other sessions, unless it is temporary.
func (s *Slots) release(sl *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sl.progress = nil
	if !sl.isTemporary {
		delete(s.mu.inUse, sl.name)
	}
}

// forget ends the use of a slot that no longer exists.
func (s *Slots) forget(sl *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.inUse, sl.name)
	if sl.stored.Copies {
		s.mu.copied = s.o.Log.End()
	}
}

// store makes the state of a slot durable.
func (t *Term) store(ctx context.Context, sl *slot, e entry) error {
	if !sl.isTemporary {
		if err := t.write(ctx, sl.name, &e); err != nil {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	sl.stored = e
	return nil
}

func (t *Term) write(ctx context.Context, name string, e *entry) error {
	t.cuts.Lock()
	at, err := t.ledger.append(ctx, t.log, name, e)
	if err == nil {
		t.cuts.imply(at)
	}
	t.cuts.Unlock()
	if err != nil {
		return err
	}
	return t.ledger.load(context.WithoutCancel(ctx), nil)
}

// Drop implements session.Slots.
func (t *Term) Drop(ctx context.Context, by session.SlotUser, name string, wait bool) error {
	sl, err := t.take(ctx, name, by.PID)
	for wait && isInUse(err) {
		if !clock.Sleep(ctx, releasePause) {
			return context.Cause(ctx)
		}
		sl, err = t.take(ctx, name, by.PID)
	}
	if err != nil {
		return err
	}
	defer t.forget(sl)
	if sl.isTemporary {
		return nil
	}
	return t.write(ctx, name, nil)
}

func isInUse(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && e.State == codes.ObjectInUse
}

// EndSession implements session.Slots.
func (s *Slots) EndSession(pid int32) {
	s.mu.Lock()
	own := slices.DeleteFunc(slices.Collect(maps.Values(s.mu.inUse)), func(sl *slot) bool { return sl.pid != pid })
	s.mu.Unlock()
	for _, sl := range own {
		s.forget(sl)
	}
}

// all returns the stored state of every slot.
func (s *Slots) all() map[string]entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.allLocked()
}

func (s *Slots) allLocked() map[string]entry {
	all := map[string]entry{}
	maps.Copy(all, s.ledger.slots())
	for name, sl := range s.mu.inUse {
		all[name] = sl.stored
	}
	return all
}

// isCopying reports whether the subscriber may hand a table over from the slot of its copy to this stream.
func (s *stream) isCopying() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, e := range s.allLocked() {
		if e.Copies && name != s.slot.name && !s.hasLapsed(&e) {
			return true
		}
	}
	return s.from.Less(s.mu.copied)
}

// List implements session.Slots.
func (s *Slots) List() (list []pgcatalog.Slot) {
	s.refresh()
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, e := range s.allLocked() {
		one := pgcatalog.Slot{Name: name, Database: e.Database, Confirmed: sql.LSNOf(e.Confirmed), Kept: sql.LSNOf(e.Confirmed), Status: s.statusOf(&e)}
		if sl := s.mu.inUse[name]; sl != nil {
			one.PID, one.Temporary = sl.pid, sl.isTemporary
			if sl.progress != nil {
				one.Confirmed, one.Stream = sl.progress.describe()
			}
		}
		list = append(list, one)
	}
	slices.SortFunc(list, func(a, b pgcatalog.Slot) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// refresh loads what another leader has stored. After an error the cached slots stay older, which only keeps more history.
func (s *Slots) refresh() { _ = s.ledger.load(context.Background(), nil) }
