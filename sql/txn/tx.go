package txn

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// Isolation is a transaction's isolation level.
type Isolation uint8

// The levels. READ UNCOMMITTED is READ COMMITTED, as in PostgreSQL.
const (
	ReadCommitted Isolation = iota
	RepeatableRead
	Serializable
)

// Tx is one transaction. Its methods are called by one goroutine.
type Tx struct {
	ID        uint64
	seq       *Sequencer
	Isolation Isolation
	snapshot  snapshot
	// began is what the heap had applied when the transaction began.
	began log.Position
	// CommitTime, unless it is zero, is the time that Commit will get. Loads then encode their records ahead.
	CommitTime time.Time

	changes    []Change      // those after what is on disk
	disk       *spilled      // nil: all are in memory
	columns    *columnLoad   // if it is not nil, there are no changes
	temporary  bool          // some are of temporary tables: those go to no disk but their own
	reserve    bool          // see UseReserve
	needsSpace bool          // see NeedSpace
	early      bool          // the commit does not wait for the heap
	bases      []*log.Ticket // see buildsOn
	broken     error         // of the disk: it cannot go on
	size       int64         // see Size
	memory     limit.Account // see bound
	recent     *recent       // of changes
	locked     lastLocked
	frozen     []int // how many changes in memory each open Frozen has
	records    []*catalog.Record
	savepoints []savepoint
	claims     map[Resource][]byte // unique index entries taken by changes
	claimed    []claim             // what the claims were before, for savepoints
	truncated  truncations
	removes    bool               // a change has taken a row away from its key
	moved      []delta.RelationID // the tables in which a change has given a row another key
	rewritten  rewritten          // see Rewrite

	reads        map[delta.RelationID]*readSet
	readsChecked int // how many versions of the history CheckReads has seen

	tables tables
	// strong has the relations of which it has asked for a lock above ROW EXCLUSIVE, with the modes that it holds.
	strong     map[delta.RelationID]modes
	defines    bool // it has called LockDefinition
	taken      takenLocks
	streamEnds map[delta.RelationID]streamEnd
	boundaries []boundary
	command    command
	// admitted are the new events of a produced append, which are no changes of the transaction.
	admitted  map[Resource]row.Row
	forbidden map[delta.RelationID]error
	erases    bool   // it has defined an erasure
	party     *Party // who waits: the transaction alone, or its session
	// decided is nil unless Commit has given up waiting. It is closed when the outcome is known.
	decided chan struct{}

	held          []Resource // guarded by the sequencer
	doomed        error      // guarded by the sequencer
	before, after *Tx        // the list of active ones; guarded by the sequencer
	entered       bool       // guarded by the sequencer
	committed     bool       // its append is ordered; guarded by the sequencer
}

// claim is what a unique index entry belonged to before a change of this transaction took it.
type claim struct {
	entry Resource
	key   []byte
	had   bool
	now   []byte // the key that has it since
	at    int    // how many changes there were
}

// Begin starts a transaction.
func (s *Sequencer) Begin(iso Isolation) *Tx {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.nextTx++
	tx := &Tx{ID: s.mu.nextTx, seq: s, Isolation: iso, began: s.mu.applied, party: &Party{}, memory: limit.Account{Pool: s.o.Memory}}
	tx.indexChanges()
	s.enter(tx)
	return tx
}

// Of makes tx wait, and be waited for, as one of a party. It has no locks yet.
func (tx *Tx) Of(p *Party) *Tx {
	tx.party = p
	return tx
}

// doom makes the next step of tx fail with err. The caller holds the sequencer's mutex.
func (tx *Tx) doom(err error) {
	if tx.doomed == nil {
		tx.doomed = err
	}
}

// overtake ends tx because of a record that was produced into r before tx could commit. The caller holds the sequencer's mutex.
func (tx *Tx) overtake(r *catalog.Relation) {
	tx.doom(overtaken(r))
}

func overtaken(r *catalog.Relation) error {
	return errs.SQL(codes.SerializationFailure, "could not serialize access: a record was produced into %q that the transaction has not seen", r.Name).
		WithHint("Retry the transaction.")
}

// Write notes a row's change; the caller holds the row's lock. Errors are Unavailable, when a large transaction finds no space.
func (tx *Tx) Write(c Change) error {
	if err := cmp.Or(tx.Unpack(), tx.checkNotErased(&c)); err != nil {
		return err
	}
	delete(tx.rewritten, c.Relation.ID)
	if l := &tx.locked; l.known && l.res.ID == c.Relation.ID && l.res.Key == string(c.Key) {
		c.replaced = l.replaced
	}
	tx.recent.add(&c)
	if n := len(tx.changes); n == cap(tx.changes) { // append would grow many changes by a quarter at a time
		tx.changes = slices.Grow(tx.changes, n+1)
	}
	tx.changes = append(tx.changes, c)
	tx.size += int64(len(c.Key))
	for _, r := range []row.Row{c.Old, c.New} {
		for _, v := range r {
			tx.size += valueSize
			if v.Kind() == row.KindText || v.Kind() == row.KindBytes {
				tx.size += int64(len(v.Str()))
			}
		}
	}
	if tx.removes = tx.removes || c.New == nil; c.Moved != nil && !slices.Contains(tx.moved, c.Relation.ID) {
		tx.moved = append(tx.moved, c.Relation.ID)
	}
	tx.temporary = tx.temporary || c.Relation.Temporary()
	return tx.bound()
}

// valueSize is about what a value takes beside its text.
const valueSize = 40

// Size is about how many bytes of keys and values the changes hold in memory; what they take there until the commit is over is
// a few times that.
func (tx *Tx) Size() int64 { return tx.size }

// Own gives this transaction's version of a row; changed is false when it has none.
func (tx *Tx) Own(rel delta.RelationID, key []byte) (r row.Row, changed bool) {
	res := Resource{rel, string(key)}
	if i, ok := tx.recent.latest.get(res); ok {
		return tx.changes[i].New, true
	}
	if tx.disk == nil {
		return nil, false
	}
	last, ok := tx.onDisk(res, tx.disk.count)
	return last.change.New, ok
}

// onDisk is spilled.last; an error ends the transaction.
func (tx *Tx) onDisk(res Resource, n int) (noted, bool) {
	r, ok, err := tx.disk.last(res, n)
	_ = tx.fail(err)
	return r, ok
}

// fail notes an error of the disk, after which the transaction cannot go on, and returns it. nil is none.
func (tx *Tx) fail(err error) error {
	if err != nil {
		tx.seq.mu.Lock()
		tx.broken = err
		tx.seq.mu.Unlock()
	}
	return err
}

// Claim notes that the row at key takes an entry of a unique index; the caller holds the entry's lock. Claimed gives the
// key that claimed it last: the caller looks whether that row still has the entry.
func (tx *Tx) Claim(index delta.RelationID, entry, key []byte) error {
	if tx.claims == nil {
		tx.claims = map[Resource][]byte{}
	}
	res := Resource{index, string(entry)}
	before, had := tx.claims[res]
	tx.claimed = append(tx.claimed, claim{res, before, had, key, tx.Count()})
	tx.claims[res] = key
	tx.size += int64(2*len(entry)+len(key)) + 4*valueSize
	return tx.bound()
}

// Claimed: see Claim.
func (tx *Tx) Claimed(index delta.RelationID, entry []byte) ([]byte, bool) {
	res := Resource{index, string(entry)}
	if key, ok := tx.claims[res]; ok || tx.disk == nil {
		return key, ok
	}
	e, _, err := tx.disk.get(res)
	_ = tx.fail(err)
	return e.key, e.last != nowhere
}

// Touched reports whether a row has changed since there were n changes.
func (tx *Tx) Touched(rel delta.RelationID, key []byte, n int) bool {
	res := Resource{rel, string(key)}
	if tx.disk == nil {
		i, ok := tx.recent.latest.get(res)
		return ok && i >= n
	}
	if i, ok := tx.recent.latest.get(res); ok && tx.disk.count+i >= n {
		return true
	}
	r, ok := tx.onDisk(res, tx.disk.count)
	return ok && r.place.ordinal >= n
}

// Dirty reports whether there is something to commit.
func (tx *Tx) Dirty() bool {
	return tx.Count()+len(tx.records)+len(tx.truncated) > 0 || tx.columns != nil
}

// Rollback lets go of everything. It may be called again. It leaves a commit alone whose outcome is not known yet.
func (tx *Tx) Rollback() {
	if tx.decided == nil {
		tx.release()
	}
}

func (tx *Tx) release() {
	tx.seq.mu.Lock()
	tx.seq.mu.locks.release(tx)
	tx.seq.leave(tx)
	tx.changes, tx.records, tx.truncated, tx.columns = nil, nil, nil, nil
	disk := tx.disk
	tx.disk = nil
	tx.seq.mu.Unlock()
	if disk != nil {
		disk.close() // removes large files: nobody waits for that
	}
}

// Commit appends the changes as one atomic append, waits until it is durable, and returns its Position; zero when there was nothing
// to write. The heap may not have a small commit yet: its readers call Sequencer.AwaitAcknowledged or Acknowledged first.
// Once the append has been submitted the end of ctx cannot undo it, and ends the wait only with 08007.
// Errors: 40001, those of log.Submit, 08007 when the outcome is not known.
func (tx *Tx) Commit(ctx context.Context, now time.Time) (log.Position, error) {
	if !tx.Dirty() {
		tx.Rollback()
		return log.Position{}, tx.AwaitSeen(ctx)
	}
	if err := tx.checkBeforeCommit(); err != nil {
		tx.Rollback()
		return log.Position{}, err
	}
	if tx.disk != nil {
		return tx.commitLarge(ctx, now)
	}
	if tx.keepsLocks() {
		defer tx.Rollback()
	}
	a, decoded, err := tx.encode(now)
	if viewed := tx.party.viewed; err == nil && !viewed.IsZero() {
		tx.party.viewed, err = log.Position{}, tx.seq.o.WaitApplied(ctx, earlier(viewed, tx.seq.o.Log.End()))
	}
	if err != nil {
		tx.Rollback()
		return log.Position{}, err
	}
	t, err := tx.submit(ctx, a, decoded)
	if err != nil {
		return log.Position{}, err
	}
	return tx.settled(ctx, t)
}

// checkBeforeCommit does the part of the validation that needs no mutex.
func (tx *Tx) checkBeforeCommit() error {
	if tx.Truncates() {
		return errs.New(errs.Internal, "a transaction commits without having deleted the rows that it has truncated")
	}
	return cmp.Or(tx.checkStreams(), tx.checkForbidden(), tx.CheckReads())
}

// keepsLocks reports whether the locks stay until the commit is applied. Otherwise they end as soon as it is ordered.
func (tx *Tx) keepsLocks() bool { return len(tx.strong) > 0 || tx.defines }

// settled waits until the append is durable, and applied unless it is acknowledged early.
func (tx *Tx) settled(ctx context.Context, t *log.Ticket) (log.Position, error) {
	if tx.gaveUp(ctx, t) {
		return log.Position{}, Undecided(tx.seq.o.Log)
	}
	wait := context.WithoutCancel(ctx)
	if err := t.Wait(wait); err != nil {
		tx.seq.refused(tx.records)
		if errs.Is(err, errs.Unavailable) || errs.Is(err, errs.Conflict) || errs.Is(err, errs.Limit) { // nothing was written
			return log.Position{}, err
		}
		return log.Position{}, &errs.Error{Kind: errs.Unknown, State: codes.TransactionResolutionUnknown, Message: "the outcome of the commit is not known", Err: err}
	}
	_ = log.RecordErasures(wait, tx.seq.o.Log, tx.Erasures()) // the next term lists those that are missing
	if tx.early {
		return t.Position, nil
	}
	return t.Position, tx.awaitApplied(ctx, t)
}

// partitions tells how many a topic has once the transaction is over.
func (tx *Tx) partitions() func(log.TopicID) int32 {
	made := map[string]int32{}
	for _, r := range tx.records {
		if r.Topic != nil {
			made[r.Topic.ID] = r.Topic.Partitions
		}
	}
	return func(id log.TopicID) int32 {
		if len(made) > 0 {
			if n, ok := made[id.String()]; ok {
				return n
			}
		}
		t, _ := tx.seq.o.Log.TopicByID(id)
		return t.Partitions
	}
}

func (tx *Tx) submit(ctx context.Context, a log.Append, decoded *ingest.Decoded) (*log.Ticket, error) {
	s, departures := tx.seq, tx.departures()
	t, err := tx.order(ctx, a, func(a log.Append) (*log.Ticket, error) { return s.o.Log.Submit(ctx, a) }, func(t *log.Ticket) {
		for i := 0; i < len(decoded.Changes) && tx.columns == nil; i++ {
			c := &decoded.Changes[i]
			if c.Relation.Keyed() {
				s.wroteRow(&pendingRow{res: Resource{c.Relation.ID, string(c.Key)}, row: c.Encoded, ticket: t})
				s.mu.written[c.Relation.ID] = t.Position
			} else if c.Relation.Kind == catalog.Stream {
				s.mu.history.add(Resource{ID: c.Relation.ID}, c.Encoded, t.Position)
				s.mu.written[c.Relation.ID] = t.Position
			} else if i == 0 || c.Relation != decoded.Changes[i-1].Relation {
				s.wroteUntracked(c.Relation.ID, t.Position)
				s.mu.producedAt = t.Position // raw records may be for any topic
			}
		}
		if tx.columns != nil {
			s.wroteColumns(tx.columns, decoded.Changes, t)
		}
		tx.setEntriesPending(decoded, t)
		s.mu.departures.add(departures, t)
		if tx.early = s.acknowledgesEarly(tx, t.Position); !tx.keepsLocks() {
			s.mu.locks.release(tx)
			s.leave(tx)
		}
	})
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.locks.release(tx)
		s.leave(tx)
	}
	return t, err
}

// validate fails when tx cannot come after what was ordered before. The caller holds the sequencer's mutex.
func (tx *Tx) validate() error {
	if err := cmp.Or(tx.doomed, tx.broken, tx.checkBoundaries()); err != nil {
		return err
	}
	if len(tx.reads) > 0 {
		versions, _, err := tx.versionsSince(tx.readsChecked)
		if err := cmp.Or(err, tx.checkVersions(versions)); err != nil {
			return err
		}
	}
	// Table locks rule this out, unless the definition's transaction gave up waiting for the outcome of its commit.
	for r := range tx.Relations() {
		if r.Version < tx.seq.mu.reshaped[r.ID] {
			return errs.SQL(codes.SerializationFailure, "relation %q was changed concurrently", r.Name).WithHint("Retry the transaction.")
		}
	}
	return nil
}

// ordered notes that t is the newest append. The caller holds the sequencer's mutex.
func (tx *Tx) ordered(t *log.Ticket) {
	s := tx.seq
	s.mu.last, tx.committed = t, true
	if len(tx.records) > 0 || tx.disk != nil || tx.size > earlyBytes {
		s.setBarrier(t.Position)
	}
	for _, r := range tx.records {
		s.mu.defined[r.ID] = r.Version
		s.mu.written[0], s.mu.defining = t.Position, t
		if tx.ExcludesWriters(r.ID) {
			s.mu.reshaped[r.ID] = r.Version
		}
		if r.Dropped {
			s.wroteUntracked(r.ID, t.Position)
		}
	}
	if len(tx.records) > 0 {
		tx.stampDefinitions(t.Position)
	}
}

// setEntriesPending notes the unique index entries of changed rows that the heap does not have yet. The
// caller holds the sequencer's mutex.
func (tx *Tx) setEntriesPending(decoded *ingest.Decoded, t *log.Ticket) {
	for i := range decoded.Changes {
		c := &decoded.Changes[i]
		if c.Row == nil {
			continue
		}
		if c.Relation.Events != nil {
			tx.seq.setEventPending(c, t)
		}
		for x, entry := range rows.Unique(c.Relation, c.Row) {
			tx.seq.setPending(&pendingRow{res: Resource{x.ID, string(entry)}, row: bytes.Clone(c.Key), ticket: t})
		}
	}
}
