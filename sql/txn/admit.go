package txn

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A Kafka client can produce records into a table's topic, and each record is an upsert or a delete. Before the log appends such a batch, it
// calls an admission hook, which this file implements. The hook decodes the batch outside the sequencer's mutex and then submits it under
// the mutex, so the batch has a definite place among the SQL commits. The sequencer keeps the changed rows in memory until the applier has
// written them to the heap, which stores the tables' rows.
//
// The hook takes no row locks. Instead, an open transaction that has locked one of the batch's rows fails with 40001 (Tx.abortForProduced).
// A holder of FOR KEY SHARE is spared if the record is an upsert and no foreign key refers to a unique index of the table.

// Admit returns the hook that the log calls before it appends produced records to the topic of the table that rel returns. The hook orders
// the records among the SQL commits. If an append spans several topics, the hook that is called first orders all its batches.
//
// A record that does not decode normally goes to the relation TABLE__rejected. With the option on_fault = 'refuse', it fails the whole batch
// (log.RecordError). A batch of a Kafka transaction is checked for such records here, but is ordered only when that transaction commits
// (AdmitTxn).
func (s *Sequencer) Admit(rel func() *catalog.Relation) log.AdmissionHook {
	return func(ctx context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		if _, ordered := a.Attachment.(admittedMarker); ordered {
			return submit(a)
		}
		in := admission{seq: s, request: a, submit: submit}
		return s.admitInTurn(ctx, func() []*catalog.Relation { return in.resolve(rel()) }, func() (*log.Ticket, error) { return in.admit(ctx) })
	}
}

// admittedMarker is attached to an append (log.Append.Attachment) by the first admission hook that handles it. An append to several topics
// passes the hook of each topic, and the later hooks let a marked append through unchanged.
type admittedMarker struct{}

// admission is the state of one produced append while the hook decodes and orders it.
type admission struct {
	seq     *Sequencer
	request log.Append
	submit  func(log.Append) (*log.Ticket, error)
	// applied is the Position that the applier had reached when resolve looked up the relations. The catalog had every definition up to it.
	applied log.Position
	batches []relationBatch
	// relations are the tables and streams whose rows the append changes.
	relations []*catalog.Relation
	// codecs caches the record decoder of each keyed stream, because an append may have a separate batch for each event. decodedBytes is the
	// total size of the events decoded so far, so that one memory limit covers all batches of the append.
	codecs       map[*catalog.Relation]*ingest.Codec
	decodedBytes limit.Bytes
}

// relationBatch is one batch of the append that belongs to a table or stream.
type relationBatch struct {
	index int // the index of the batch in log.Append.Batches
	rel   *catalog.Relation
	// rows has the decoded records, or is nil if the batch need not be decoded. rowsAreFinal says that the rows would decode the same after
	// the append, so the applier can use them instead of decoding the batch again.
	rows         *ingest.Decoded
	rowsAreFinal bool
	events       []ingest.Event
}

// resolve looks up the current definitions of the append's topics, and returns the relations whose rows the append changes. hooked is the
// relation whose admission hook the log has called. It is nil if an ALTER TABLE has since replaced that relation with a rewritten copy.
func (in *admission) resolve(hooked *catalog.Relation) []*catalog.Relation {
	s := in.seq
	s.mu.Lock()
	in.applied = s.mu.applied
	s.mu.Unlock()
	in.batches, in.relations = in.batches[:0], in.relations[:0]
	for i, b := range in.request.Batches {
		r, ok := s.o.Catalog.Current().ByTopic(b.Partition.Topic)
		if !ok && hooked != nil && hooked.Topic == b.Partition.Topic {
			r = hooked
		}
		if r == nil || r.Kind == catalog.Raw {
			continue
		}
		in.batches = append(in.batches, relationBatch{index: i, rel: r})
		// A Kafka transaction changes the rows of a table only when it commits.
		changesRowsNow := r.Kind == catalog.Stream || !isTransactional(in.request)
		if changesRowsNow && !slices.Contains(in.relations, r) {
			in.relations = append(in.relations, r)
		}
	}
	return in.relations
}

// admit decodes the batches of the produced append and submits the append to the log. It first waits if too many produced rows are still
// unapplied.
func (in *admission) admit(ctx context.Context) (*log.Ticket, error) {
	in.codecs, in.decodedBytes = nil, 0
	in.seq.awaitBacklog(ctx, in.relations)
	for i := range in.batches {
		if err := in.decode(&in.batches[i]); err != nil {
			return nil, err
		}
		if err := in.seq.settleKeys(ctx, in.batches[i].rel, in.batches[i].rows); err != nil {
			return nil, err
		}
	}
	switch {
	case len(in.relations) == 0:
		return in.submit(in.request)
	case slices.ContainsFunc(in.relations, func(r *catalog.Relation) bool { return r.Events != nil }):
		return in.admitEvents(ctx)
	case slices.ContainsFunc(in.batches, func(b relationBatch) bool { return b.rows.Truncates(in.seq.o.Catalog.Current(), b.rel) }):
		in.request.Attachment = admittedMarker{}
		return in.seq.admitUnknownKeys(in.relations, func() (*log.Ticket, error) { return in.submit(in.request) })
	}
	in.seq.mu.Lock()
	defer in.seq.mu.Unlock()
	return in.order(in.request)
}

// settleKeys fails with errAdmitAgain if the decoded records, which may be nil, have made their table change its key_format.
func (s *Sequencer) settleKeys(ctx context.Context, table *catalog.Relation, d *ingest.Decoded) error {
	if d == nil || s.o.SettleKeys == nil {
		return nil
	}
	if isRedefined, err := s.o.SettleKeys(ctx, table, d.Keys); err != nil || !isRedefined {
		return err
	}
	return errAdmitAgain
}

func isTable(r *catalog.Relation) bool { return r.Kind == catalog.Table }

// decode decodes the records of a batch into p.rows if they are needed before the append. They are needed if the batch changes rows of a
// table at once (outside a Kafka transaction), or if a record that is invalid or would pass a trigger must fail the append.
func (in *admission) decode(p *relationBatch) error {
	r, b := p.rel, &in.request.Batches[p.index]
	// kind classifies the error of an invalid record, and refuses says whether such a record fails the append.
	kind, refuses := errs.Constraint, r.Options["on_fault"] == "refuse"
	if r.Events != nil {
		// A client of a keyed stream retries after a conflict, so the error of an invalid record must not look like a conflict.
		kind, refuses = errs.Invalid, true
	}
	refuse := func(cause error) error { return errs.New(kind, "%q refuses the record: %w", r.Name, cause) }
	guards := in.seq.guardsOf(r)
	switch transactional := isTransactional(in.request); {
	// A keyed stream numbers the events of each key consecutively, and an aborted Kafka transaction would leave a gap in those numbers.
	case transactional && r.Events != nil:
		return refuse(&log.RecordError{Message: "a keyed stream does not support Kafka transactions"})
	case !refuses && guards == (guardingTriggers{}) && (transactional || r.Kind != catalog.Table):
		return nil
	}
	codec, err := in.codec(r)
	if err == nil {
		decode := codec.DecodeWithin
		// Without unique or foreign key constraints, only the encoded form of the rows is needed, which takes much less memory.
		if r.Kind == catalog.Table && !r.Constrained() {
			decode = codec.DecodeEncoded
		}
		p.rows, err = decode(b.Readable(), ingest.Place{Topic: r.Topic, Partition: b.Partition.Index}, max(in.seq.o.Memory.Limit(), minBatchMemory)-in.decodedBytes)
	}
	if err != nil {
		return err
	}
	if f := p.rows.FirstFault(); f != nil && refuses {
		return refuse(&log.RecordError{Index: int(f.Index), Message: f.Reason})
	}
	if err := guards.check(p.rows); err != nil {
		return refuse(err)
	}
	p.rowsAreFinal = r.Kind == catalog.Table && codec.Final(p.rows)
	if r.Events != nil {
		if p.events, err = codec.Events(b.Readable(), p.rows); err != nil {
			return refuse(err)
		}
		for _, e := range p.events {
			in.decodedBytes += limit.Bytes(e.Row.Bytes())
		}
	}
	return nil
}

func (in *admission) codec(r *catalog.Relation) (*ingest.Codec, error) {
	if codec := in.codecs[r]; codec != nil {
		return codec, nil
	}
	codec, err := in.seq.o.Codec(r)
	if err == nil && r.Events != nil && len(in.batches) > 1 {
		if in.codecs == nil {
			in.codecs = map[*catalog.Relation]*ingest.Codec{}
		}
		in.codecs[r] = codec
	}
	return codec, err
}

// order submits the append, and keeps its rows in memory so that later writers see them before they are applied. The caller holds mu.
func (in *admission) order(a log.Append) (*log.Ticket, error) {
	s := in.seq
	if !s.mayAdmit(in.relations...) {
		return nil, errAdmitAgain
	}
	// Attaching the decoded rows to the append saves the applier from decoding them again. That is done only for an append with a single
	// batch, which is what Kafka clients send. The catalog must also be unchanged since the batch was decoded, and the rows must fit in
	// memory.
	a.Attachment = nil
	if len(a.Batches) > 1 {
		a.Attachment = admittedMarker{}
	} else if in.batches[0].rowsAreFinal && !in.applied.Less(s.mu.lastWrite[wholeCatalog]) && s.cachesProduced() {
		a.Attachment = in.batches[0].rows
	}
	t, err := in.submit(a)
	// A duplicate is the retry of a batch that the log already has, so it changes no row.
	if err != nil || t.Duplicate {
		return t, err
	}
	s.mu.lastAppend = t
	if rows, ok := a.Attachment.(*ingest.Decoded); ok {
		s.mu.attached = append(s.mu.attached, attachment{rows, t})
	}
	for _, p := range in.batches {
		if p.rel.Kind == catalog.Stream {
			s.noteProducedAppend(p.rel, t)
		} else if !isTransactional(a) {
			s.noteProducedRows(p.rel, p.rows, t)
		}
	}
	return t, nil
}

// noteProducedAppend records an append that a client has produced to a relation. The caller holds mu.
func (s *Sequencer) noteProducedAppend(r *catalog.Relation, t *log.Ticket) {
	for _, h := range s.mu.locks.holders(Resource{ID: r.ID}) {
		if h.modes&blockProducers.set() != 0 {
			// The holder of this lock needs the relation to stay unchanged, so it is aborted. Normally the records would have waited for it,
			// but an external Kafka cluster has already acknowledged them.
			h.tx.abortForProduced(r)
		}
	}
	s.mu.lastWrite[r.ID] = t.Position
}

// isTransactional reports whether an append has a batch of a Kafka transaction, in which case all its batches are transactional.
func isTransactional(a log.Append) bool {
	for i := range a.Batches {
		if b, err := record.ParseHeader(a.Batches[i].Batch); err == nil && b.Transactional() {
			return true
		}
	}
	return false
}

// noteProducedRows records the row changes of a batch that a client has produced into table r. It keeps them in memory until they are
// applied, if there is room (backlog.go), and aborts the transactions that hold conflicting locks. The caller holds mu.
func (s *Sequencer) noteProducedRows(r *catalog.Relation, decoded *ingest.Decoded, t *log.Ticket) {
	s.conventionOf(r.Topic).hasProducers.Store(true)
	changes := decoded.Changes
	// The function note keeps a changed row in memory. If there is no room, it only marks the row's table or index as having unapplied
	// changes.
	keeps, note := s.cachesProduced(), s.setUncached
	if keeps {
		note = s.setPending
		s.mu.backlog.add(t, decoded.Bytes)
	}
	s.noteProducedAppend(r, t)
	s.mu.departures.addProduced(r.ID, changes, t)
	// Later commits must wait until this batch is applied, because the applier alone knows the exact effects of the batch.
	defer s.setBarrier(t.Position)
	s.noteProduced(t.Position)
	// If no constraint, snapshot or lock is affected, the batch is stored as a whole. Its rows are entered by key only when a transaction
	// asks for one (unindexed.go).
	if s.canDeferIndexing(r, changes) {
		if keeps {
			s.mu.unindexed[r.ID] = append(s.mu.unindexed[r.ID], unindexedRows{changes, t})
		} else {
			s.mu.backlog.uncached[r.ID] = t.Position
		}
		return
	}
	isReferenced := false      // A foreign key refers to r.
	isIndexReferenced := false // A foreign key refers to a unique index of r, whose value an upsert may change.
	for _, fk := range rows.Referring(s.o.Catalog.Current(), r) {
		isReferenced = true
		isIndexReferenced = isIndexReferenced || fk.Index != 0
	}
	cascades := false
	for i := range changes {
		c := &changes[i]
		// The applier rejects a record that violates a constraint, so the row's new value is then unknown until the record is applied.
		valueUnknown := isReferenced
		if c.Row != nil {
			valueUnknown = r.Constrained() || isIndexReferenced
			if valueUnknown {
				s.abortConflicting(r, c, t, note)
			}
		}
		// A nil c.Row is a delete. Deleting a referenced row, or changing a referenced value, may trigger the action of a foreign key.
		deletesParent := isReferenced && c.Row == nil
		cascades = cascades || deletesParent || isIndexReferenced
		if c.Generated {
			s.mu.history.addUntracked(r.ID, t.Position)
			continue // The key is generated when the record is applied, so no transaction can have locked it.
		}
		res := Resource{r.ID, string(c.Key)}
		for _, h := range s.mu.locks.holders(res) {
			// FOR KEY SHARE protects only the row's existence and its referenced keys, so its holder survives an upsert that cannot change them.
			onlyKeyShare := h.modes&^Mode(plan.ForKeyShare).set() == 0
			keepsReferencedKey := c.Row != nil && !isIndexReferenced
			if !onlyKeyShare || !keepsReferencedKey {
				h.tx.abortForProduced(r)
			}
		}
		note(&pendingRow{res: res, row: c.Encoded, ticket: t, valueUnknown: valueUnknown})
		s.mu.history.add(res, c.Encoded, t.Position)
	}
	if cascades {
		s.notePossibleCascade(r, t.Position)
	}
}

// notePossibleCascade notes that ON DELETE and ON UPDATE actions, such as CASCADE, may change the tables that refer to r, directly or not. The
// caller holds mu.
func (s *Sequencer) notePossibleCascade(r *catalog.Relation, at log.Position) {
	for parents, i := []*catalog.Relation{r}, 0; i < len(parents); i++ {
		for child, fk := range rows.Referring(s.o.Catalog.Current(), parents[i]) {
			if !changesChildren(fk.OnDelete) && !changesChildren(fk.OnUpdate) {
				continue
			}
			s.noteUntrackedWrite(child.ID, at)
			s.mu.departures.untracked[child.ID] = at
			if !slices.Contains(parents, child) {
				parents = append(parents, child)
			}
		}
	}
}

// abortConflicting aborts the transactions whose constraint checks the produced row c invalidates, because c is ordered before their
// commits. These are the transactions that have locked one of c's unique values, and those that remove a row to which c refers. It also
// calls note for each unique value of c, to record the value as an unapplied change. The caller holds mu.
func (s *Sequencer) abortConflicting(r *catalog.Relation, c *ingest.RecordChange, t *log.Ticket, note func(*pendingRow)) {
	for x, entry := range rows.Unique(r, c.Row) {
		res := Resource{x.ID, string(entry)}
		for _, h := range s.mu.locks.holders(res) {
			h.tx.abortForProduced(r)
		}
		note(&pendingRow{res: res, row: c.Key, ticket: t, valueUnknown: true})
	}
	for _, to := range rows.References(s.o.Catalog.Current(), r, c.Row) {
		// Parent is nil if the referenced table has been dropped.
		if to.Parent == nil {
			continue
		}
		id := to.Index
		if id == 0 { // The foreign key refers to the primary key.
			id = to.Parent.KeyID
		}
		for _, h := range s.mu.locks.holders(Resource{id, string(to.Key)}) {
			h.tx.abortForProduced(r)
		}
	}
}

// minBatchMemory is the lowest memory limit for decoding one produced batch. It is enough for 10,000 records, librdkafka's default batch
// size, of the widest possible table.
const minBatchMemory = 768 * limit.MiB
