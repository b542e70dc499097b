package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file writes the records of an Append with statements, in one transaction. Consecutive records that fill the same columns of one
// relation are one INSERT, with ON CONFLICT DO UPDATE for a table. Each delete is a DELETE.

// Inserted is a record of a table or stream that a statement writes.
type Inserted struct {
	Target *Target
	// Envelope has the record, with its value.
	Envelope ingest.Envelope
	// Receipt is set for an event of a keyed stream.
	Receipt ingest.Receipt

	ingest.Requested
}

// appendedRun is the source of an INSERT's rows, in place of its VALUES.
type appendedRun struct {
	plan    plan.Statement
	records []*Inserted
	// current is the record that is being written, or nil.
	current *Inserted
}

// Insert writes records and commits them with a request, which then has their places. failed is the record that the error is about, or nil.
func (a *Append) Insert(ctx context.Context, records []*Inserted, request *txn.Request) (failed *Inserted, err error) {
	s := a.s
	ctx, done := a.beginActivity(ctx)
	defer done()
	for _, r := range records {
		if err := a.read(r); err != nil {
			return r, err
		}
	}
	if failed, err := checkPartitions(records); err != nil {
		return failed, err
	}
	if failed, err := a.checkFirstRecords(ctx, records); err != nil {
		return failed, s.clientError(ctx, err)
	}
	s.begin().Serve(request, slices.ContainsFunc(records, func(r *Inserted) bool { return len(r.Boundaries) > 0 }))
	for rest := records; len(rest) > 0; {
		run := &appendedRun{records: rest[:runLength(rest)]}
		if err := a.write(ctx, run); err != nil {
			return run.current, asInvalidRecord(s.clientError(ctx, err))
		}
		rest = rest[len(run.records):]
	}
	if err := s.writeTx().CheckParents(ctx); err != nil {
		return nil, s.clientError(ctx, err)
	}
	isEvent := func(r *Inserted) bool { return r.Target.Relation.Events != nil }
	isNewEvent := func(r *Inserted) bool { return isEvent(r) && !r.Receipt.Duplicate }
	if slices.ContainsFunc(records, isEvent) && !slices.ContainsFunc(records, isNewEvent) {
		// The request is a retry, so what its triggers have written is not committed again.
		if len(request.Batches) > 0 || slices.ContainsFunc(records, func(r *Inserted) bool { return !isEvent(r) }) {
			return nil, s.tx.RefuseRepeated(ctx)
		}
		return nil, s.tx.AwaitSeen(ctx)
	}
	return nil, s.clientError(ctx, s.commit(ctx))
}

func (a *Append) read(r *Inserted) (err error) {
	rel := r.Target.Relation
	if auth.DatabaseOf(rel) != a.s.database {
		return errs.SQL(codes.InvalidParameterValue, "%q belongs to another database than the append's other relations", rel.Name).
			WithHint("Append to each database in a request of its own.")
	}
	if r.Requested, err = r.Target.local.Request(r.Envelope.Record); err != nil || r.Deletes {
		return err
	}
	if n := slices.IndexFunc(r.Columns, func(i int) bool { return isAlwaysIdentity(rel.Columns[i]) }); n >= 0 {
		return errs.SQL(bind.GeneratedAlways, "cannot insert a non-DEFAULT value into column %q", rel.Columns[r.Columns[n]].Name).
			WithDetail("It is an identity column defined as GENERATED ALWAYS.").WithHint("Leave it out of the record, or use INSERT with OVERRIDING SYSTEM VALUE.")
	}
	if bind.RefuseSerialized(rel) != nil {
		return errs.SQL(codes.InvalidParameterValue, "the append needs an INSERT, which cannot write %q: its records are %s", rel.Name, rel.Options["format"]).
			WithDetail("An append needs an INSERT for triggers, row security, computed defaults, unique and foreign keys, and values that depend on the role's settings.").
			WithHint("Produce the records with a Kafka client.")
	}
	if len(r.Boundaries) > 0 && r.Target.Secured {
		return a.s.who().MayAllRows(a.s.snapshot(), rel, catalog.Select) // the condition concerns hidden events too
	}
	return nil
}

// checkPartitions fails if records state several partitions for the events of one key.
func checkPartitions(records []*Inserted) (failed *Inserted, _ error) {
	stated := map[txn.Resource]int32{}
	for _, r := range records {
		rel := r.Target.Relation
		if rel.Events == nil || r.Envelope.Partition < 0 || !slices.Contains(r.Columns, rel.Events.Key) || r.Row[rel.Events.Key].IsNull() {
			continue
		}
		key := txn.Resource{ID: rel.ID, Key: string(rows.HeadEntry(rel, r.Row))}
		if other, seen := stated[key]; seen && other != r.Envelope.Partition {
			return r, txn.SeveralPartitions(rel)
		}
		stated[key] = r.Envelope.Partition
	}
	return nil, nil
}

// runLength returns how many records at the start of a list one statement can write. It must not change a row twice.
func runLength(records []*Inserted) int {
	first, seen := records[0], map[string]bool{}
	if first.Deletes {
		return 1
	}
	rel := first.Target.Relation
	for n, r := range records {
		if r.Target.Relation != rel || r.Deletes || !slices.Equal(r.Columns, first.Columns) {
			return n
		}
		if r.hasKey() {
			key := string(rows.Key(nil, rel, r.Row))
			if seen[key] {
				return n
			}
			seen[key] = true
		}
	}
	return len(records)
}

// hasKey reports whether the record names a row of a table by its primary key.
func (r *Inserted) hasKey() bool {
	rel := r.Target.Relation
	return rel.Keyed() && !slices.ContainsFunc(rel.Key, func(i int) bool { return !slices.Contains(r.Columns, i) || r.Row[i].IsNull() })
}

func (a *Append) write(ctx context.Context, run *appendedRun) error {
	s, first := a.s, run.records[0]
	rel := first.Target.Relation
	text, args := a.statementOf(run)
	list, err := s.db.shapes.Parse(text)
	if err != nil {
		return err
	}
	// The privilege to write the topic covers the statement, which would also need SELECT to find a row by its key.
	who := s.identify().roles.Root()
	if first.Target.Secured {
		who = s.identify().planningRole()
	}
	p, err := s.prepareAs(ctx, who, list[0], nil, nil, nil)
	if err != nil {
		return err
	}
	run.plan, s.appended = p.plan, run
	defer func() { s.appended = nil }()
	if first.Deletes {
		run.current = first
	}
	result, err := s.runPlan(ctx, p, args)
	if errors.Is(err, route.ErrRedefined) {
		return errs.SQL(codes.SerializationFailure, "a relation of the append was changed concurrently")
	}
	if err != nil {
		return err
	}
	if first.Deletes && result.Tag() != "DELETE 0" {
		s.tx.Enclose(rel, first.Row, &first.Envelope)
	}
	return result.Close()
}

// statementOf returns the statement that writes a run. An INSERT gets no arguments, because it does not evaluate its VALUES.
func (a *Append) statementOf(run *appendedRun) (text string, args []row.Value) {
	first := run.records[0]
	rel := first.Target.Relation
	table := sql.Quote(rel.Schema) + "." + sql.Quote(rel.Name)
	// list formats each column with its name and the number of its parameter.
	list := func(columns []int, format, separator string) string {
		parts := make([]string, len(columns))
		for n, i := range columns {
			parts[n] = fmt.Sprintf(format, sql.Quote(rel.Columns[i].Name), n+1)
		}
		return strings.Join(parts, separator)
	}
	if first.Deletes {
		for _, i := range rel.Key {
			args = append(args, first.Row[i])
		}
		return "DELETE FROM " + table + " WHERE " + list(rel.Key, "%s = $%d", " AND "), args
	}
	if len(first.Columns) == 0 {
		return "INSERT INTO " + table + " DEFAULT VALUES", nil
	}
	text = "INSERT INTO " + table + " AS target (" + list(first.Columns, "%[1]s", ", ") + ") OVERRIDING SYSTEM VALUE VALUES (" + list(first.Columns, "$%[2]d", ", ") + ")"
	const toReplace = catalog.Select | catalog.Update
	mayReplace := !first.Target.Secured || a.s.who().HeldOn(rel, &rel.Access, toReplace) == toReplace
	if !mayReplace || !slices.ContainsFunc(run.records, (*Inserted).hasKey) {
		return text, nil
	}
	// A column whose default is computed keeps its value unless the record has one.
	assigned := slices.DeleteFunc(slices.Clone(first.Columns), func(i int) bool { return slices.Contains(rel.Key, i) })
	text += " ON CONFLICT (" + list(rel.Key, "%[1]s", ", ") + ") DO "
	if len(assigned) == 0 {
		return text + "NOTHING", nil
	}
	return text + "UPDATE SET " + list(assigned, "%[1]s = excluded.%[1]s", ", "), nil
}

// appendedTo returns the records that an INSERT writes, or nil if it has a source of its own.
func (s *Session) appendedTo(st *plan.Insert) *appendedRun {
	if run := s.appended; run != nil && run.plan == st && !s.inRoutine() {
		return run
	}
	return nil
}

// each calls insert with the values of each record, and then checks the conditions of a new event.
func (run *appendedRun) each(ctx context.Context, tx *txn.Tx, w *writer, insert func(row.Row, txn.ReadState) error) error {
	w.ParentsMayFollow = true // the records of an append take effect together
	in := make(row.Row, len(run.records[0].Columns))
	for _, r := range run.records {
		if err := ctx.Err(); err != nil {
			return err
		}
		for n, i := range r.Columns {
			in[n] = r.Row[i]
		}
		run.current, w.Receipt = r, ingest.Receipt{}
		if err := insert(in, txn.ReadState{}); err != nil {
			return err
		}
		r.Receipt = w.Receipt
		for i := 0; i < len(r.Boundaries) && !r.Receipt.Duplicate; i++ {
			if err := tx.ExpectNoEvents(ctx, w.Relation, r.Boundaries[i]); err != nil {
				return err
			}
		}
	}
	run.current = nil
	return nil
}

// asInvalidRecord classifies the violation of a constraint on a single row as invalid input. A client retries after a conflict.
func asInvalidRecord(err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.State != codes.NotNullViolation && e.State != codes.CheckViolation {
		return err
	}
	invalid := *e
	invalid.Kind = errs.Invalid
	return &invalid
}
