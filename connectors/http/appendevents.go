package http

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strconv"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// boundary is an ingest.Boundary in a request.
type boundary struct {
	Tags  []string `json:"tags" minItems:"1"`
	After bigint   `json:"after" doc:"a value of _position; null, which is max(_position) of no events, is the start of the log"`
}

// bigint is a revision or a position. It may be a string or null too, because a query returns it so.
type bigint int64

// Schema implements huma.SchemaProvider.
func (bigint) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{AnyOf: []*huma.Schema{
		{Type: huma.TypeInteger, Format: "int64", Minimum: new(0.0), Nullable: true},
		{Type: huma.TypeString, Pattern: "^[0-9]{1,18}$"},
	}}
}

func (n *bigint) UnmarshalJSON(text []byte) error {
	return json.Unmarshal(bytes.Trim(text, `"`), (*int64)(n))
}

// headersOf returns the headers of a record, with its conditions as a Kafka producer would send them. rel may be nil.
func headersOf(r *recordIn, rel *catalog.Relation) (headers []record.Header, err error) {
	if len(r.Headers) > 0 {
		headers, err = record.ParseHeaders(r.Headers)
	}
	if err != nil || r.ExpectedRevision == nil && len(r.ExpectNoEvents) == 0 {
		return headers, err
	}
	if rel == nil || rel.Events == nil {
		return nil, errs.New(errs.Invalid, "expected_revision and expect_no_events need a keyed stream, and topic %s belongs to none", r.Topic)
	}
	if r.ExpectedRevision != nil {
		headers = append(headers, record.Header{Key: []byte(ingest.ExpectedRevisionHeader), Value: strconv.AppendInt(nil, int64(*r.ExpectedRevision), 10)})
	}
	for _, b := range r.ExpectNoEvents {
		value, _ := json.Marshal(ingest.Boundary{Tags: b.Tags, After: int64(b.After)}) // texts and a number always encode
		headers = append(headers, record.Header{Key: []byte(ingest.ExpectNoEventsHeader), Value: value})
	}
	return headers, nil
}

// eventFailure is failure with the current revision of a key among the errors too, where those of other conditions have their actual values.
func eventFailure(err error) *fault.Problem {
	p := fault.New(err)
	if current, stale := errors.AsType[txn.StaleRevision](err); stale {
		actual := &huma.ErrorDetail{Message: current.Error(), Location: "records", Value: map[string]int64{"actual": int64(current)}}
		p.Errors = slices.Insert(p.Errors, 0, actual)
	}
	return p
}
