package http

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxAppend bounds the body of an append, and so what one takes memory for.
const maxAppend = 32 << 20

// KeyIn is a key in a request: a text, or bytes in base64. It is exported because huma looks into such embedded structs only.
type KeyIn struct {
	Key       *string `json:"key,omitempty" doc:"the record's key"`
	KeyBinary []byte  `json:"key_base64,omitempty" doc:"the key, if it is not text" encoding:"base64"`
}

func (k KeyIn) bytes() []byte {
	if k.Key != nil {
		return []byte(*k.Key)
	}
	return k.KeyBinary
}

// recordIn has key and value as answers have them: what was read can be appended.
type recordIn struct {
	Topic     string `json:"topic" minLength:"1" doc:"the name of a table or stream, or of a topic"`
	Partition *int32 `json:"partition,omitempty" doc:"default: the partition of a sharded stream's shard key, or of the key's last record if expect names the key, else the one that Kafka's clients choose for the key; without a key, the first" minimum:"0"`
	record.Content
	Headers   map[string]any `json:"headers,omitempty" doc:"strings by name; a list repeats a header"`
	Timestamp time.Time      `json:"timestamp,omitempty" doc:"default: now"`

	ExpectedRevision *bigint    `json:"expected_revision,omitempty" doc:"for a keyed stream: the revision that the key must have before this event; 0: it has no events"`
	ExpectNoEvents   []boundary `json:"expect_no_events,omitempty" doc:"for a keyed stream: no event with all the tags may have arrived after the position"`
}

type expectIn struct {
	Topic     string `json:"topic" minLength:"1"`
	Partition *int32 `json:"partition,omitempty" doc:"default: that of the key; last_offset may then be in any partition" minimum:"0"`
	KeyIn
	NextOffset *int64 `json:"next_offset,omitempty" doc:"the offset that the next record of the partition must get" minimum:"0"`
	LastOffset *int64 `json:"last_offset,omitempty" doc:"the offset of the last record with the key, -1: there is none; the topic needs miracle.key.index=true" minimum:"-1"`
}

type appendInput struct {
	Repeatable
	Body struct {
		Records []recordIn `json:"records" minItems:"1" doc:"appended atomically, across topics"`
		Expect  []expectIn `json:"expect,omitempty" doc:"conditions that must hold immediately before the append"`
	}
}

type placeOut struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset" doc:"-1 if an INSERT or a DELETE has written nothing for the record"`
	Revision  int64  `json:"revision,omitempty" doc:"of an event of a keyed stream"`
	Duplicate bool   `json:"duplicate,omitempty" doc:"the stream had the event already, with this revision; the offset stays unused"`
}

type appendOutput struct {
	Body struct {
		Position string              `json:"position" doc:"the append's position in the log, for /v1/wait" example:"1/42"`
		Time     time.Time           `json:"time"`
		Records  []placeOut          `json:"records" doc:"the location of each record, in the request's order"`
		Notices  []fault.QueryNotice `json:"notices,omitempty" doc:"what triggers have raised"`
	}
}

// unmetOut is a condition that did not hold, in the answer's errors.
type unmetOut struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Key       []byte `json:"key_base64,omitempty"`
	Actual    int64  `json:"actual" doc:"the next offset, or the key's last offset; -1 if it has none"`
}

func registerAppend(api huma.API, o Options) {
	huma.Register(api, huma.Operation{OperationID: "append", Method: http.MethodPost, Path: "/v1/append",
		Summary: "Append records to tables, streams and topics atomically, with optional conditions", MaxBodyBytes: maxAppend, BodyReadTimeout: noBodyTimeout,
		Description: "The records are one entry of the log, and an INSERT for a table or stream. 400: a record does not fit. " +
			"409: a condition does not hold. current_revision then has the revision of the key, or errors[].value.actual the actual offset."},
		func(ctx context.Context, in *appendInput) (*appendOutput, error) {
			for attempt := 1; ; attempt++ {
				a := appending{log: o.Log}
				out, err := a.run(ctx, &o, in)
				if err == nil {
					return out, nil
				}
				if attempt == maxAppendAttempts || !lostRace(err) {
					return nil, a.failure(err)
				}
			}
		})
}

// maxAppendAttempts bounds how often an append runs that loses races with other writers.
const maxAppendAttempts = 10

// lostRace reports whether an append was rolled back in favor of another writer. Its client has read nothing that a new attempt would outdate.
func lostRace(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && (e.State == codes.SerializationFailure || e.State == codes.DeadlockDetected)
}

// appending is one attempt to append the records of a request.
type appending struct {
	*session.Append
	log     Log
	catalog *catalog.Snapshot
	arrived time.Time
	homes   map[topicKey]int32 // see locate
	names   []string           // of the request's topics
	records []placedRecord
	notices []fault.QueryNotice
}

// placedRecord is a record of a request with its partition.
type placedRecord struct {
	record.Record
	name      string
	target    *session.Target
	partition int32
	// pinned says that the request or a condition has chosen the partition.
	pinned bool
	// The record is number index of batch number batch, once batches has added it.
	batch int
	index int64
}

// namesOf returns the topics of a request, each once.
func namesOf(in *appendInput) []string {
	names := map[string]bool{}
	for i := range in.Body.Records {
		names[in.Body.Records[i].Topic] = true
	}
	for i := range in.Body.Expect {
		names[in.Body.Expect[i].Topic] = true
	}
	return slices.Sorted(maps.Keys(names))
}

func (a *appending) run(ctx context.Context, o *Options, in *appendInput) (_ *appendOutput, err error) {
	a.names = namesOf(in)
	if a.Append, err = o.BeginAppend(ctx, sessionOf(ctx, "http"), a.names); err != nil {
		return nil, err
	}
	defer a.Close()
	a.catalog, a.arrived = o.Catalog.Current(), time.Now()
	if err := a.locate(ctx, in.Body.Expect); err != nil {
		return nil, err
	}
	a.records = make([]placedRecord, len(in.Body.Records))
	for i := range in.Body.Records {
		if err := a.place(&a.records[i], &in.Body.Records[i]); err != nil {
			return nil, within("records", i, err)
		}
	}
	if err := a.SettleKeys(ctx); err != nil {
		return nil, err
	}
	var expect []log.Expect
	for i := range in.Body.Expect {
		e, err := a.expect(&in.Body.Expect[i])
		if err != nil {
			return nil, within("expect", i, err)
		}
		expect = append(expect, e)
	}
	write := a.produce
	if a.NeedsStatements {
		write = a.insert
	}
	out, err := write(ctx, expect)
	a.notices = fault.Notices(a.Notices())
	if err == nil {
		out.Body.Notices = a.notices
	}
	return out, err
}

// produce appends the records as they are.
func (a *appending) produce(ctx context.Context, expect []log.Expect) (_ *appendOutput, err error) {
	var all batches
	for i := range a.records {
		all.add(&a.records[i])
	}
	receipts := ingest.Receipts{}
	app := log.Append{Expect: expect, Attachment: receipts}
	if app.Batches, err = all.build(); err != nil {
		return nil, err
	}
	if mark := markOf(ctx); mark != nil {
		key, err := mark()
		if err != nil {
			return nil, err
		}
		app.Batches, app.Own = append(app.Batches, key), 1
	}
	ticket, err := a.log.Produce(ctx, app)
	if err == nil {
		err = outcome(ctx, ticket)
	}
	if err != nil {
		return nil, err
	}
	out := a.newOutput(&ticket.Appended)
	for i := range a.records {
		r, place := &a.records[i], &out.Body.Records[i]
		place.Offset = ticket.Offsets[r.batch] + r.index
		if p := all.partitions[r.batch]; len(receipts[p]) > 0 {
			place.Revision, place.Duplicate = receipts[p][0].Revision, receipts[p][0].Duplicate
			receipts[p] = receipts[p][1:]
		}
	}
	return out, nil
}

// newOutput returns the answer to an append, without offsets and revisions.
func (a *appending) newOutput(at *log.Appended) *appendOutput {
	out := &appendOutput{}
	out.Body.Position, out.Body.Time, out.Body.Records = at.Position.String(), at.Time, make([]placeOut, len(a.records))
	for i := range a.records {
		out.Body.Records[i] = placeOut{Topic: a.records[i].name, Partition: a.records[i].partition}
	}
	return out
}

// outcomeGrace is how long an append is still waited for when its request was ended. It outlasts a change of leader.
const outcomeGrace = 6 * time.Second

// outcome waits for an append. A request that the server ends still learns whether its records were written.
func outcome(ctx context.Context, t *log.Ticket) error {
	if err := t.Wait(ctx); err == nil || ctx.Err() == nil {
		return err
	}
	select {
	case <-t.Done():
		return t.Err()
	case <-time.After(outcomeGrace):
		return errs.New(errs.Unknown, "the outcome of the append is not known")
	}
}

// within names the element of a list that an error is about. The error keeps its SQLSTATE.
func within(list string, i int, err error) error {
	out := errs.New(errs.KindOf(err), "%s[%d]: %w", list, i, err)
	var e *errs.Error
	if errors.As(err, &e) {
		out.State, out.Detail, out.Hint = e.State, e.Detail, e.Hint
	}
	return out
}

// place makes a record of a request's element, and chooses its partition.
func (a *appending) place(out *placedRecord, r *recordIn) (err error) {
	out.name, out.target = r.Topic, a.Target(r.Topic)
	out.Key, out.Value = r.Bytes()
	at := r.Timestamp
	const after = "message.timestamp.after.max.ms"
	if at.IsZero() {
		at = a.arrived
	} else if at.Sub(a.arrived).Milliseconds() > out.target.Topic.Number(after) { // retention would keep everything behind it
		return errs.New(errs.Invalid, "timestamp %s is further ahead than topic %s allows: %s", at.Format(time.RFC3339), r.Topic, after)
	}
	out.Timestamp = at.UnixMilli()
	if out.Headers, err = headersOf(r, out.target.Relation); err != nil {
		return err
	}
	if out.partition, out.pinned, err = a.partition(out.target, r.Partition, out.Key); err != nil {
		return err
	}
	out.partition, err = a.Judge(out.target, out.Record, out.partition, r.Partition == nil)
	return err
}

func (a *appending) expect(e *expectIn) (log.Expect, error) {
	out := log.Expect{NextOffset: -1, Key: e.bytes(), AnyPartition: e.Partition == nil}
	switch {
	case e.NextOffset == nil && e.LastOffset == nil:
		return out, errs.New(errs.Invalid, "neither next_offset nor last_offset is given")
	case (out.Key == nil) != (e.LastOffset == nil):
		return out, errs.New(errs.Invalid, "key and last_offset must be given together")
	}
	t := a.Target(e.Topic)
	index, _, err := a.partition(t, e.Partition, out.Key)
	if err != nil {
		return out, err
	}
	out.Partition = log.Partition{Topic: t.Topic.ID, Index: index}
	if e.NextOffset != nil {
		out.NextOffset = *e.NextOffset
	}
	if e.LastOffset != nil {
		out.LastOffset = *e.LastOffset
	}
	return out, nil
}

// partition returns the partition that is stated, or else that of a key. pinned is false if the key's hash has chosen it, as it does for SQL.
func (a *appending) partition(t *session.Target, stated *int32, key []byte) (_ int32, pinned bool, _ error) {
	switch home, found := a.homes[topicKey{t.Topic.ID, string(key)}]; {
	case stated != nil && *stated >= t.Topic.Partitions:
		return 0, false, errs.New(errs.NotFound, "topic %s has no partition %d", t.Topic.Name, *stated)
	case stated != nil:
		return *stated, true, nil
	case key == nil:
		return 0, false, nil
	case found:
		return home, true, nil
	}
	return partitionOf(a.catalog, &t.Topic, key), false, nil
}

// partitionOf is where SQL puts a key.
func partitionOf(snap *catalog.Snapshot, t *log.Topic, key []byte) int32 {
	if key == nil {
		return 0
	}
	if rel, ok := snap.ByTopic(t.ID); ok {
		return ingest.PartitionBy(rel.Options[mapping.Partitioner], key, t.Partitions)
	}
	return ingest.PartitionOf(key, t.Partitions)
}

// topic finds a topic that the request's role may do something with.
func (o *Options) topic(ctx context.Context, name string, op access.Operation) (log.Topic, error) {
	if err := o.May(caller(ctx), op, name); err != nil {
		if rel := o.Guard.RelationOf(name); rel != nil && rel.Security.Enabled && errs.Is(err, errs.Denied) && o.Guard.Sees(caller(ctx), rel) {
			err = errs.SQL(codes.InsufficientPrivilege, "%v", err).WithHint("Its relation has row security, which applies only to SQL: use SELECT.")
		}
		return log.Topic{}, err
	}
	t, ok := o.Log.Topic(name)
	if !ok {
		return t, errs.New(errs.NotFound, "there is no topic %q", name)
	}
	return t, log.AwaitProduced(ctx, o.Log, t.ID)
}

// failure is failure with the conditions that did not hold.
func (a *appending) failure(err error) error {
	var unmet *log.ExpectationError
	if !errors.As(err, &unmet) {
		p := eventFailure(err)
		p.Notices = a.notices
		return p
	}
	var details []error
	for _, u := range unmet.Unmet {
		location := fmt.Sprintf("expect[%d]", u.Index)
		if u.Record >= 0 {
			location = "records" // by a header of one
		}
		named := slices.IndexFunc(a.names, func(name string) bool { return a.Target(name).Topic.ID == u.Expect.Partition.Topic })
		details = append(details, &huma.ErrorDetail{Message: u.String(), Location: location,
			Value: unmetOut{a.names[max(named, 0)], actualPartition(&u), u.Expect.Key, u.Actual}})
	}
	return huma.NewError(http.StatusConflict, log.ErrExpectation.Error(), details...)
}
