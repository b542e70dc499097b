package http

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/sql/txn"
)

// insert writes the records of tables and streams with statements, whose commit also has the records of raw topics.
func (a *appending) insert(ctx context.Context, expect []log.Expect) (*appendOutput, error) {
	conditioned := map[topicKey]bool{}
	for _, e := range expect {
		conditioned[topicKey{e.Partition.Topic, string(e.Key)}] = e.Key != nil
	}
	var rows []*session.Inserted
	var raw batches
	inserted := make([]*session.Inserted, len(a.records)) // nil for a raw topic
	for i := range a.records {
		r := &a.records[i]
		t := &r.target.Topic
		switch {
		case r.target.Relation != nil:
			inserted[i] = &session.Inserted{Target: r.target, Envelope: r.envelope(conditioned[topicKey{t.ID, string(r.Key)}])}
			rows = append(rows, inserted[i])
		case t.Internal:
			return nil, within("records", i, errs.New(errs.Denied, "%s is internal: clients may only read it", t.Name))
		case t.Name == log.SchemasTopic || schemas.Validates(t):
			return nil, within("records", i, errs.New(errs.Invalid, "the schema registry checks topic %s, so it cannot share an append with an INSERT", t.Name).
				WithHint("Append its records in a request of their own."))
		default:
			raw.add(r)
		}
	}
	request := &txn.Request{Expect: expect}
	var err error
	if request.Batches, err = raw.build(); err != nil {
		return nil, err
	}
	for i := range request.Batches {
		b := &request.Batches[i]
		if b.Batch, err = admission.Stored(raw.topics[i], b.Batch); err != nil {
			return nil, err
		}
	}
	if failed, err := a.Insert(ctx, rows, request); failed != nil {
		return nil, within("records", slices.Index(inserted, failed), err)
	} else if err != nil {
		return nil, err
	}
	appended, wrote := request.Appended()
	if !wrote {
		appended = log.Appended{Position: a.log.End(), Time: time.Now()}
	}
	out := a.newOutput(&appended)
	for i := range a.records {
		r, place := &a.records[i], &out.Body.Records[i]
		if inserted[i] == nil {
			place.Offset = appended.Offsets[r.batch] + r.index
			continue
		}
		place.Offset, place.Revision, place.Duplicate = -1, inserted[i].Receipt.Revision, inserted[i].Receipt.Duplicate
		if partition, offset, ok := request.PlaceOf(&inserted[i].Envelope); ok {
			place.Partition, place.Offset = partition, offset
		}
	}
	return out, nil
}

// envelope returns what the record of r's row keeps of r.
func (r *placedRecord) envelope(needsKey bool) ingest.Envelope {
	v, rel := ingest.Envelope{Record: r.Record, Partition: r.partition, NeedsKey: needsKey}, r.target.Relation
	if !r.pinned && rel.AsTable().Keyed() { // the row's key decides, which a default or a trigger may set
		v.Partition = -1
	}
	return v
}
