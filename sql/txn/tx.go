package txn

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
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
	// Snapshot is where a REPEATABLE READ or SERIALIZABLE transaction reads; zero for READ COMMITTED.
	Snapshot log.Position

	changes    []Change      // those after what is on disk
	disk       *spilled      // nil: all are in memory
	temporary  bool          // some are of temporary tables: those go to no disk but their own
	reserve    bool          // see UseReserve
	early      bool          // the commit does not wait for the heap
	bases      []*log.Ticket // see buildsOn
	broken     error         // of the disk: it cannot go on
	size       int64         // see Size
	memory     limit.Account // see bound
	recent     *recent       // of changes
	frozen     int           // how many read the changes as they were: see Freeze
	records    []*catalog.Record
	savepoints []savepoint
	fits       *catalog.Snapshot                 // see Fits
	claims     map[Resource][]byte               // unique index entries taken by changes
	claimed    []claim                           // what the claims were before, for savepoints
	reads      map[delta.RelationID]bool         // relations read, for SERIALIZABLE
	checked    map[delta.RelationID]log.Position // see Checks
	rewritten  rewritten                         // see Rewrite

	tables tables
	party  *Party // who waits: the transaction alone, or its session

	held          []Resource // guarded by the sequencer
	doomed        error      // guarded by the sequencer
	before, after *Tx        // the list of active ones; guarded by the sequencer
	entered       bool       // guarded by the sequencer
	strong        int32      // table locks stronger than statements take; guarded by the sequencer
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
	tx := &Tx{ID: s.mu.nextTx, seq: s, Isolation: iso, party: &Party{}, memory: limit.Account{Pool: s.o.Memory}}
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
	tx.doom(errs.SQL(codes.SerializationFailure, "could not serialize access: a record was produced into %q that the transaction has not seen", r.Name).
		WithHint("Retry the transaction."))
}

// Read notes that tx has read a relation; SERIALIZABLE validates it at commit.
func (tx *Tx) Read(rel delta.RelationID) {
	if tx.Isolation == Serializable {
		if tx.reads == nil {
			tx.reads = map[delta.RelationID]bool{}
		}
		tx.reads[rel] = true
	}
}

// Checks notes that a definition of tx holds for the rows that a relation had at p: who writes to it later, and commits before tx
// does, makes tx end with 40001.
func (tx *Tx) Checks(rel delta.RelationID, p log.Position) {
	if tx.checked == nil {
		tx.checked = map[delta.RelationID]log.Position{}
	}
	if _, ok := tx.checked[rel]; !ok {
		tx.checked[rel] = p
	}
}

// Lock takes the lock of one row, waiting for those whose locks do not go with it, and gives the newest version of the row: pending
// before applied, this transaction's own first. timeout 0 waits as long as ctx; a negative one not at all (NOWAIT, 55P03).
func (tx *Tx) Lock(ctx context.Context, rel delta.RelationID, key []byte, strength plan.LockStrength, timeout time.Duration) (encoded []byte, own row.Row, ok bool, err error) {
	res := Resource{rel, string(key)}
	if err := tx.lock(ctx, res, Mode(strength), timeout); err != nil {
		return nil, nil, false, err
	}
	if i, has := tx.recent.latest[res]; has {
		c := tx.changes[i]
		return nil, c.New, c.New != nil, nil
	}
	if tx.disk != nil {
		if r, has, err := tx.disk.last(res, tx.disk.count); has || err != nil {
			return nil, r.change.New, r.change.New != nil, err
		}
	}
	encoded, ok, err = tx.newest(ctx, res, tx.seq.o.Rows.Get)
	return encoded, nil, ok, err
}

// LockEntry takes the lock of a unique index's entry, also of the primary key's. It is taken by who gives the value to a row, takes it
// from one, or removes a row that others refer to by it.
func (tx *Tx) LockEntry(ctx context.Context, index delta.RelationID, entry []byte, timeout time.Duration) error {
	return tx.lock(ctx, Resource{index, string(entry)}, Mode(plan.ForUpdate), timeout)
}

// Entry gives the primary key that the entry of a unique index leads to.
func (tx *Tx) Entry(ctx context.Context, index delta.RelationID, entry []byte) (key []byte, ok bool, err error) {
	return tx.newest(ctx, Resource{index, string(entry)}, tx.seq.o.Rows.GetIndex)
}

// LockRelation takes the lock of a whole relation against other transactions' DDL (0: of the catalog).
func (tx *Tx) LockRelation(ctx context.Context, rel delta.RelationID, timeout time.Duration) error {
	return tx.lock(ctx, Resource{ID: rel}, AccessExclusive, timeout)
}

func (tx *Tx) lock(ctx context.Context, res Resource, mode Mode, timeout time.Duration) error {
	s := tx.seq
	s.mu.Lock()
	if err := cmp.Or(tx.doomed, tx.broken); err != nil {
		s.mu.Unlock()
		return err
	}
	w, err := s.mu.locks.acquire(holder{tx, mode.set()}, res)
	if w != nil && timeout < 0 {
		s.mu.locks.abandon(w)
		w, err = nil, errs.SQL(codes.LockNotAvailable, "could not obtain lock on row")
	}
	s.mu.Unlock()
	if w == nil {
		return err
	}
	var expired <-chan time.Time
	if timeout > 0 {
		t := time.NewTimer(timeout)
		defer t.Stop()
		expired = t.C
	}
	select {
	case <-w.granted:
		s.mu.Lock()
		defer s.mu.Unlock()
		return tx.doomed
	case <-expired:
		err = errs.SQL(codes.LockNotAvailable, "canceling statement due to lock timeout")
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.locks.abandon(w)
	return err
}

// Write notes a row's change; the caller holds the row's lock. Errors are Unavailable, when a large transaction finds no space.
func (tx *Tx) Write(c Change) error {
	delete(tx.rewritten, c.Relation.ID)
	tx.recent.add(&c)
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
	if i, ok := tx.recent.latest[res]; ok {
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
		i, ok := tx.recent.latest[res]
		return ok && i >= n
	}
	if i, ok := tx.recent.latest[res]; ok && tx.disk.count+i >= n {
		return true
	}
	r, ok := tx.onDisk(res, tx.disk.count)
	return ok && r.place.ordinal >= n
}

// Dirty reports whether there is something to commit.
func (tx *Tx) Dirty() bool { return tx.Count()+len(tx.records) > 0 }

// Rollback lets go of everything. It may be called again.
func (tx *Tx) Rollback() {
	tx.seq.mu.Lock()
	tx.seq.mu.locks.release(tx)
	tx.seq.leave(tx)
	tx.changes, tx.records = nil, nil
	disk := tx.disk
	tx.disk = nil
	tx.seq.mu.Unlock()
	if disk != nil {
		disk.close() // removes large files: nobody waits for that
	}
}

// Commit appends the changes as one atomic append, waits until it is durable, and returns its Position; zero when there was nothing
// to write. The heap may not have a small commit yet: its readers call Sequencer.AwaitAcknowledged or Acknowledged first.
// Once the append has been submitted the wait is not cut short by ctx:
// an answer "cancelled" would be a lie. Errors: 40001, those of log.Submit, 08007 when the outcome is not known.
func (tx *Tx) Commit(ctx context.Context, now time.Time) (log.Position, error) {
	if !tx.Dirty() {
		tx.Rollback()
		return log.Position{}, nil
	}
	if tx.disk != nil {
		return tx.commitLarge(ctx, now)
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

// settled waits until the append is durable, and applied unless it is acknowledged early: no cancel cuts that short.
func (tx *Tx) settled(ctx context.Context, t *log.Ticket) (log.Position, error) {
	if tx.gaveUp(ctx, t) {
		return log.Position{}, &errs.Error{Kind: errs.Unknown, State: codes.TransactionResolutionUnknown,
			Message: "the outcome of the commit is not known: the Kafka cluster does not answer"}
	}
	wait := context.WithoutCancel(ctx)
	if err := t.Wait(wait); err != nil {
		tx.seq.refused(tx.records)
		if errs.Is(err, errs.Unavailable) || errs.Is(err, errs.Conflict) || errs.Is(err, errs.Limit) { // nothing was written
			return log.Position{}, err
		}
		return log.Position{}, &errs.Error{Kind: errs.Unknown, State: codes.TransactionResolutionUnknown, Message: "the outcome of the commit is not known", Err: err}
	}
	if tx.early {
		return t.Position, nil
	}
	return t.Position, tx.seq.o.WaitApplied(wait, t.Position)
}

// encode turns the changes into record batches, one per partition, and their typed form beside them.
func (tx *Tx) encode(now time.Time) (log.Append, *ingest.Decoded, error) {
	a := log.Append{Txn: tx.ID, After: tx.bases, Reserve: tx.UsesReserve()}
	enc := ingest.NewEncoder(now, tx.partitions(), len(tx.changes))
	enc.Rewritten = tx.rewritten
	for _, r := range tx.records {
		if err := enc.Catalog(r); err != nil {
			return a, nil, err
		}
	}
	// Only a row's last version in the transaction is an event.
	for i, c := range tx.changes {
		if c.Relation.Keyed() && tx.recent.latest[Resource{c.Relation.ID, string(c.Key)}] != i {
			continue
		}
		if err := enc.Row(c.Relation, c.Key, c.Old, c.New); err != nil {
			return a, nil, err
		}
	}
	batches, decoded, err := enc.Finish()
	a.Batches, a.Attachment = batches, decoded
	return a, decoded, err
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
	s := tx.seq
	t, err := tx.order(a, func(a log.Append) (*log.Ticket, error) { return s.o.Log.Submit(ctx, a) }, func(t *log.Ticket) {
		for i := range decoded.Changes {
			c := &decoded.Changes[i]
			if !c.Relation.Keyed() {
				continue
			}
			s.setPending(&pendingRow{res: Resource{c.Relation.ID, string(c.Key)}, row: c.Encoded, ticket: t})
			s.mu.written[c.Relation.ID] = t.Position
		}
		tx.setEntriesPending(decoded, t)
		tx.early = s.acknowledgesEarly(tx, t.Position)
		s.mu.locks.release(tx)
		s.leave(tx)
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
	s := tx.seq
	if err := cmp.Or(tx.doomed, tx.broken); err != nil {
		return err
	}
	for rel := range tx.reads {
		if tx.Snapshot.Less(s.mu.written[rel]) {
			return errs.SQL(codes.SerializationFailure, "could not serialize access due to read/write dependencies among transactions").
				WithHint("The transaction might succeed if retried.")
		}
	}
	for rel, p := range tx.checked {
		if p.Less(s.mu.written[rel]) {
			return errs.SQL(codes.SerializationFailure, "could not add a constraint or index: rows of its table were changed meanwhile").WithHint("Retry the transaction.")
		}
	}
	for r := range tx.Relations() { // what was made for an old definition does not fit behind a new one
		if r.Version < s.mu.defined[r.ID] {
			return redefinedError(r)
		}
	}
	return nil
}

// ordered notes that t is the newest append. The caller holds the sequencer's mutex.
func (tx *Tx) ordered(t *log.Ticket) {
	s := tx.seq
	s.mu.last = t
	if len(tx.records) > 0 || tx.disk != nil || tx.size > earlyBytes {
		s.setBarrier(t.Position)
	}
	for _, r := range tx.records {
		s.mu.defined[r.ID] = r.Version
		s.mu.written[0] = t.Position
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
		for x, entry := range rows.Unique(c.Relation, c.Row) {
			tx.seq.setPending(&pendingRow{res: Resource{x.ID, string(entry)}, row: bytes.Clone(c.Key), ticket: t})
		}
	}
}
