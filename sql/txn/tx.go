package txn

import (
	"bytes"
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn/buffer"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file has the life of a transaction. A commit that fits into memory has these steps:
//
//  1. Without the sequencer's mutex, it checks its reads so far and encodes its changes as one append (Commit).
//  2. Under the mutex, it validates against the appends ordered since, submits its own, keeps its rows for later writers, and unlocks unless
//     keepsLocks (submit, and order in shared.go).
//  3. It waits until the append is durable, and then until it is applied to the tables, which most small commits skip (awaitCommit).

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
	// began is the Position up to which the tables were applied when the transaction began.
	began log.Position
	// CommitTime, unless it is zero, is the time that will be passed to Commit. Bulk inserts can then encode their records before the
	// commit.
	CommitTime time.Time
	// Replicated says that the transaction is a subscription's: see ingest.Encoder.Replicated.
	Replicated bool
	// Mark, if it is not nil, returns a batch that becomes a part of the commit's append. It does not make the transaction Dirty.
	Mark    func() (log.PartitionBatch, error)
	request *Request // nil unless it writes the records of a client

	changes              *buffer.Buffer
	buffered             *bufferedLocks // nil if all its locks are in the lock table
	newLocks             int            // how many locks it has taken since bufferLocks last ran
	loadEncoder          *encoder       // nil if no record is encoded before the commit
	writesTemporary      bool           // it has changed a temporary table, so it must not spill
	freesSpace           bool           // it frees space, so it may commit on a full disk
	needsSpace           bool           // applying its definitions writes much data
	acksEarly            bool           // the commit is acknowledged before it is applied
	dependencies         []*log.Ticket  // appends, perhaps not durable yet, whose rows it has seen
	lastPredecessor      *log.Ticket    // the newest append at its last lock request, or nil (predecessors.go)
	hasWaitedForLock     bool           // a lock request has had to wait
	diskErr              error          // a disk error that has ended it
	memory               limit.Account  // its share of Options.Memory
	lastLocked           lastLocked
	catalogRecords       []*catalog.Record
	names                nameClaim
	savepoints           []savepoint
	truncated            truncations
	removesRows          bool               // a change has deleted a row or changed its primary key
	tablesWithDepartures []delta.RelationID // the tables in which a change has deleted a row or given it another key
	rewritten            rewrittenTables    // the tables that ALTER TABLE has only copied rows into

	reads        map[delta.RelationID]*readSet
	readsChecked int // how many recorded row versions CheckReads has already checked

	fastPath fastPathLocks
	// strongLocks has an entry for each relation on which the transaction has requested a lock above ROW EXCLUSIVE. The value is the set of
	// such modes that it holds.
	strongLocks      map[delta.RelationID]modes
	locksDefinitions bool // it has called LockDefinition
	taken            takenLocks
	streamEnds       map[delta.RelationID]streamEnd
	boundaries       []boundary
	command          command
	// yieldsOnDeadlock says that a deadlock ends this transaction's lock wait with errYield, so that it can start over and no other
	// transaction fails.
	yieldsOnDeadlock bool
	hasLent          bool // it has called Lend
	// producedEvents has the new events of keyed streams when the transaction only serves to admit a producer's append (admitEvents). They
	// are not in the write buffer, because that append already has their records.
	producedEvents map[Resource]row.Row
	forbidden      []forbiddenRows
	erases         bool       // it has defined an erasure
	party          *LockOwner // the owner of its locks: its session, or a LockOwner of its own
	// outcomeKnown is nil unless Commit was canceled and has returned before the commit was finished. The channel is closed once the append
	// has failed or is applied.
	outcomeKnown chan struct{}

	held                   []Resource // its locks in the lock table; guarded by the sequencer's mutex
	abortErr               error      // why it was aborted, or nil; guarded by the sequencer's mutex
	prevActive, nextActive *Tx        // links of the list Sequencer.mu.active; guarded by the sequencer's mutex
	isActive               bool       // it is in that list; guarded by the sequencer's mutex
	committed              bool       // its append has a Position; guarded by the sequencer's mutex
}

// Begin starts a transaction.
func (s *Sequencer) Begin(iso Isolation) *Tx {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.nextTx++
	tx := &Tx{ID: s.mu.nextTx, seq: s, Isolation: iso, began: s.mu.applied, party: &LockOwner{}, memory: limit.Account{Pool: s.o.Memory}}
	tx.changes = s.newBuffer()
	s.addActive(tx)
	return tx
}

// WithOwner makes the locks of tx belong to a session, for deadlock detection. tx must have no locks yet.
func (tx *Tx) WithOwner(p *LockOwner) *Tx {
	tx.party = p
	return tx
}

// markAborted makes the next step of tx fail with err. The caller holds the sequencer's mutex.
func (tx *Tx) markAborted(err error) {
	if tx.abortErr == nil {
		tx.abortErr = err
	}
}

// abortForProduced makes tx fail with 40001, because a record was produced into r before tx could commit. The caller holds the sequencer's mutex.
func (tx *Tx) abortForProduced(r *catalog.Relation) {
	tx.markAborted(producedConflictError(r))
}

func producedConflictError(r *catalog.Relation) error {
	return errs.SQL(codes.SerializationFailure, "could not serialize access: a record was produced into %q that the transaction has not seen", r.Name).
		WithHint("Retry the transaction.")
}

// fail records a disk error, after which the transaction cannot go on, and returns it. It ignores nil.
func (tx *Tx) fail(err error) error {
	if err != nil {
		tx.seq.mu.Lock()
		tx.diskErr = err
		tx.seq.mu.Unlock()
	}
	return err
}

// Dirty reports whether there is something to commit.
func (tx *Tx) Dirty() bool {
	return !tx.changes.Empty() || len(tx.catalogRecords)+len(tx.truncated) > 0 || tx.request != nil && len(tx.request.Batches) > 0
}

// Rollback discards the changes and releases the locks. It may be called again. It does nothing to a commit whose outcome is not known yet.
func (tx *Tx) Rollback() {
	if tx.outcomeKnown == nil {
		tx.release()
	}
}

func (tx *Tx) release() {
	tx.seq.mu.Lock()
	tx.seq.mu.locks.release(tx)
	tx.seq.removeActive(tx)
	changes, buffered := tx.changes, tx.buffered
	tx.catalogRecords, tx.truncated, tx.buffered = nil, nil, nil
	// A used buffer is replaced by an empty one, so that the ended transaction has no changes.
	if changes.Count() > 0 || changes.Large() {
		tx.changes = tx.seq.newBuffer()
	}
	tx.seq.mu.Unlock()
	// The files are removed outside the mutex, because that may take long.
	tx.dropLoadEncoder()
	changes.Close()
	if buffered != nil {
		buffered.taken.Close()
	}
}

// Commit writes the changes to the log as one atomic append, and waits until that is durable. It returns the append's Position, or zero if
// there was nothing to write. A small commit may not be applied to the tables yet, so readers must first call Sequencer.AwaitAcknowledged or
// Sequencer.Acknowledged.
//
// Once the append is submitted, canceling ctx cannot undo it, and can only end the wait. Commit fails with 40001 on a conflict, with 08007
// if the outcome is unknown, and with the errors of log.Submit.
func (tx *Tx) Commit(ctx context.Context, now time.Time) (log.Position, error) {
	if !tx.Dirty() {
		tx.Rollback()
		// The session's next transaction must see the commit for which this one has waited. An append of its own would ensure that.
		if tx.hasWaitedForLock {
			if err := tx.AwaitPredecessors(ctx); err != nil {
				return log.Position{}, err
			}
		}
		// Nothing is written, but the transaction may have read rows of commits that are not durable yet, and must fail if those do.
		return log.Position{}, tx.AwaitSeen(ctx)
	}
	if err := tx.checkBeforeCommit(); err != nil {
		tx.Rollback()
		return log.Position{}, err
	}
	if err := tx.awaitBackgroundJobs(ctx); err != nil {
		tx.Rollback()
		return log.Position{}, err
	}
	release, err := tx.reserveCommit(ctx)
	if err != nil {
		tx.Rollback()
		return log.Position{}, err
	}
	defer release()
	// A commit with DDL blocks the creation of topics, to keep its new names free (names.go). The block ends at the latest with the outcome.
	if len(tx.catalogRecords) > 0 {
		defer tx.AfterOutcome(tx.names.release)
	}
	if tx.Large() {
		return tx.commitLarge(ctx, now)
	}
	// These locks must outlast the wait for the applier. After a commit, Rollback only releases them.
	if tx.keepsLocks() {
		defer tx.Rollback()
	}
	a, decoded, err := tx.encode(now)
	// A query of the past sees a materialized view only at the ends of ticks. If the session's previous commit changed an input of a view,
	// wait until it is applied, so that the two commits fall into separate ticks.
	if viewed := tx.party.lastViewInputCommit; err == nil && !viewed.IsZero() {
		err = tx.seq.o.WaitApplied(ctx, minPosition(viewed, tx.seq.o.Log.End()))
		tx.party.lastViewInputCommit = log.Position{}
	}
	if err != nil {
		tx.Rollback()
		return log.Position{}, err
	}
	t, err := tx.submit(ctx, a, decoded)
	if err != nil {
		return log.Position{}, err
	}
	if tx.request != nil {
		tx.request.ticket = t
	}
	return tx.awaitCommit(ctx, t)
}

// checkBeforeCommit does the part of the validation that needs no mutex.
func (tx *Tx) checkBeforeCommit() error {
	if tx.Truncates() {
		return errs.New(errs.Internal, "a transaction commits without having deleted the rows that it has truncated")
	}
	if err := tx.checkStreams(); err != nil {
		return err
	}
	if err := tx.checkForbidden(); err != nil {
		return err
	}
	return tx.CheckReads()
}

// isBulky reports whether the commit is so large that it is applied in the background, where only a few commits of this size can be queued.
func (tx *Tx) isBulky() bool { return tx.Large() || tx.Size() > SlowBytes }

// awaitBackgroundJobs waits for the applier's background jobs on the relations that the commit alters or writes many rows to. If the commit
// were appended first, the applier would have to wait for those jobs, and would hold up all later appends.
func (tx *Tx) awaitBackgroundJobs(ctx context.Context) error {
	var written []delta.RelationID
	if tx.isBulky() {
		for rel := range tx.Relations() {
			written = append(written, rel.ID)
		}
	}
	if await := tx.seq.o.AwaitBehind; await != nil && len(tx.catalogRecords)+len(written) > 0 {
		if err := await(ctx, tx.catalogRecords, written); err != nil {
			return err
		}
	}
	if err := tx.awaitViews(ctx); err != nil {
		return err
	}
	return tx.awaitCheckable(ctx)
}

// awaitViews waits while a view of a relation that the commit writes is too far behind. A transaction that has locked the catalog does not
// wait, because nobody could then drop or replace that view.
func (tx *Tx) awaitViews(ctx context.Context) error {
	await := tx.seq.o.AwaitViews
	if await == nil || tx.locksDefinitions {
		return nil
	}
	for rel := range tx.Relations() {
		if err := await(ctx, rel.ID); err != nil {
			return err
		}
	}
	return nil
}

// keepsLocks reports whether the transaction holds its locks until its commit is applied, as it does with a strong table lock or a lock on
// the catalog. Other transactions release their locks as soon as the commit has a Position in the log.
func (tx *Tx) keepsLocks() bool { return len(tx.strongLocks) > 0 || tx.locksDefinitions }

// awaitCommit waits until the append is durable, and then until it is applied, unless tx.acksEarly is set.
func (tx *Tx) awaitCommit(ctx context.Context, t *log.Ticket) (log.Position, error) {
	if tx.awaitOrDetach(ctx, t) {
		return log.Position{}, Undecided(tx.seq.o.Log)
	}
	wait := context.WithoutCancel(ctx)
	if err := t.Wait(wait); err != nil {
		tx.seq.forgetDefinitions(tx.catalogRecords)
		// These kinds of errors guarantee that nothing was written. After any other, the outcome is unknown.
		if errs.Is(err, errs.Unavailable) || errs.Is(err, errs.Conflict) || errs.Is(err, errs.Limit) {
			return log.Position{}, err
		}
		return log.Position{}, &errs.Error{Kind: errs.Unknown, State: codes.TransactionResolutionUnknown, Message: "the outcome of the commit is not known", Err: err}
	}
	// An error is ignored, because the next leadership term records any erasures that are missing.
	_ = log.RecordErasures(wait, tx.seq.o.Log, tx.Erasures(), t.Time)
	if tx.acksEarly {
		return t.Position, nil
	}
	return t.Position, tx.awaitApplied(ctx, t)
}

// partitions returns a function that gives a topic's number of partitions as it will be after the commit.
func (tx *Tx) partitions() func(log.TopicID) int32 {
	made := map[string]int32{}
	for _, r := range tx.catalogRecords {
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

// submit hands the commit's append to the log. decoded has the append's rows. Under the same hold of the sequencer's mutex, submit makes
// those rows and their index entries visible to later writers. It then releases the transaction's locks, unless they must be held until the
// commit is applied (keepsLocks).
func (tx *Tx) submit(ctx context.Context, a log.Append, decoded *ingest.Decoded) (*log.Ticket, error) {
	s := tx.seq
	departures, err := tx.listDepartures()
	if err != nil {
		tx.Rollback()
		return nil, err
	}
	t, err := tx.order(ctx, a, func(a log.Append) (*log.Ticket, error) { return s.o.Log.Submit(ctx, a) }, func(t *log.Ticket) {
		for rest := decoded.Changes; len(rest) > 0; { // Each iteration takes consecutive changes of one relation.
			n := 1
			for n < len(rest) && rest[n].Relation == rest[0].Relation {
				n++
			}
			tx.setRowsPending(rest[:n], t)
			rest = rest[n:]
		}
		if len(decoded.Changes) > s.o.SlowRows {
			tx.setEntriesUncached(t)
		} else {
			tx.setEntriesPending(decoded, t)
		}
		s.mu.departures.add(departures, t)
		tx.acksEarly = s.tryEarlyAck(tx, t.Position)
		if !tx.keepsLocks() {
			s.mu.locks.release(tx)
			s.removeActive(tx)
		}
	})
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.locks.release(tx)
		s.removeActive(tx)
	}
	return t, err
}

// validate fails if tx conflicts with an append that was ordered before it. The caller holds the sequencer's mutex.
func (tx *Tx) validate() error {
	if err := tx.abortErr; err != nil {
		return err
	}
	if err := tx.diskErr; err != nil {
		return err
	}
	if err := tx.checkBoundaries(); err != nil {
		return err
	}
	if len(tx.reads) > 0 {
		versions, _, err := tx.versionsSince(tx.readsChecked)
		if err != nil {
			return err
		}
		if err := tx.checkVersions(versions); err != nil {
			return err
		}
	}
	// Fail if a relation was altered after the transaction wrote its rows. Table locks normally prevent that, unless the altering
	// transaction gave up waiting for the outcome of its commit.
	for r := range tx.Relations() {
		if r.Version < tx.seq.mu.minWriteVersions[r.ID] {
			return errs.SQL(codes.SerializationFailure, "relation %q was changed concurrently", r.Name).WithHint("Retry the transaction.")
		}
	}
	return nil
}

// noteOrdered records that the append of tx, t, is the newest one. The caller holds the sequencer's mutex.
func (tx *Tx) noteOrdered(t *log.Ticket) {
	s := tx.seq
	s.mu.lastAppend = t
	tx.committed = true
	// DDL and large commits are not acknowledged early, and neither are the commits that follow before they are applied.
	if len(tx.catalogRecords) > 0 || tx.Large() || tx.Size() > maxEarlyAckBytes {
		s.setBarrier(t.Position)
	}
	for _, r := range tx.catalogRecords {
		s.mu.definedVersions[r.ID] = r.Version
		s.mu.lastWrite[wholeCatalog], s.mu.lastDefinition = t.Position, t
		// DDL whose lock excludes writers invalidates the rows that were written under older definitions (validate).
		if tx.ExcludesWriters(r.ID) {
			s.mu.minWriteVersions[r.ID] = r.Version
		}
		if r.Dropped {
			s.noteUntrackedWrite(r.ID, t.Position)
		}
	}
	if len(tx.catalogRecords) > 0 {
		tx.stampDefinitions(t.Position)
	}
}

// setRowsPending keeps the submitted changes of one relation in memory, for later writers and the checks of snapshots. The caller holds the
// sequencer's mutex.
func (tx *Tx) setRowsPending(changes []ingest.RecordChange, t *log.Ticket) {
	s, rel := tx.seq, changes[0].Relation
	s.mu.lastWrite[rel.ID] = t.Position
	// Indexing many rows by key is deferred if nobody needs them yet. That requires that no snapshot is open, and that this commit is
	// acknowledged only once it is applied (it has set mu.barrier), so that queries never read its rows from memory.
	hasNoReaders := s.mu.barrier == t.Position && len(s.mu.history.readers) == 0
	switch {
	case rel.Keyed() && len(changes) >= buffer.BatchChanges && hasNoReaders:
		s.mu.unindexed[rel.ID] = append(s.mu.unindexed[rel.ID], unindexedRows{changes, t})
	case rel.Keyed():
		for i := range changes {
			s.noteRowVersion(&pendingRow{res: Resource{rel.ID, string(changes[i].Key)}, row: changes[i].Encoded, ticket: t})
		}
	case rel.Kind == catalog.Stream:
		for i := range changes {
			s.mu.history.add(Resource{ID: rel.ID}, changes[i].Encoded, t.Position)
		}
	default:
		s.noteUntrackedWrite(rel.ID, t.Position)
		// SQL can write raw records to any topic, so the write counts as a record produced into a table.
		s.noteProduced(t.Position)
	}
}

// setEntriesPending keeps the unique index entries of a submitted commit's rows in memory until they are applied, so that later writers find
// them. It does the same for the revisions and tags of events. The caller holds the sequencer's mutex.
func (tx *Tx) setEntriesPending(decoded *ingest.Decoded, t *log.Ticket) {
	for i := range decoded.Changes {
		c := &decoded.Changes[i]
		// The row is nil for a delete. It is empty if the encoder has dropped its values because the relation has no such entries.
		if len(c.Row) == 0 {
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

// setEntriesUncached replaces setEntriesPending for a commit with too many rows to note each index entry. It marks the whole indexes as
// changed, so a writer that looks up an entry waits until the commit is applied. The caller holds the sequencer's mutex.
func (tx *Tx) setEntriesUncached(t *log.Ticket) {
	s := tx.seq
	for r := range tx.Relations() {
		for _, x := range r.Indexes {
			s.mu.backlog.uncached[x.ID] = t.Position
		}
		if r.Events != nil {
			s.mu.backlog.uncached[r.Events.Heads] = t.Position
			s.mu.lastWrite[r.Events.Arrivals] = t.Position
		}
	}
}
