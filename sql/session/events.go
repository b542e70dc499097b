package session

import (
	"errors"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// expectNoEvents implements the SQL function expect_no_events(stream, tags, position), which is an optimistic concurrency check. The transaction
// fails, at once or at its commit, if another transaction has appended an event after that position that has all the tags. A NULL position
// means the start of the log, because max(_position) is NULL when the caller has found no events.
func (s *Session) expectNoEvents(args []row.Value) (row.Value, error) {
	stream, tags, position := args[0], args[1], args[2]
	isNotText := func(v row.Value) bool { return v.Kind() != row.KindText }
	if stream.IsNull() || tags.IsNull() || slices.ContainsFunc(tags.List(), isNotText) {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "expect_no_events needs a stream and a one-dimensional array of tags, without nulls")
	}
	rel, err := s.relationOf(delta.RelationID(stream.Int()))
	if err == nil {
		err = s.who().MayAllRows(s.snapshot(), rel, catalog.Select)
	}
	if e, ok := errors.AsType[*errs.Error](err); ok && e.State == codes.InsufficientPrivilege && rel != nil && rel.Security.Enabled {
		e.Hint = "The condition concerns all events, also hidden ones. Call it in a SECURITY DEFINER function whose owner sees them all."
	}
	if err != nil {
		return row.Null, err
	}
	var condition ingest.Boundary
	if !position.IsNull() {
		condition.After = position.Int()
	}
	for _, tag := range tags.List() {
		condition.Tags = append(condition.Tags, strings.Clone(tag.Str()))
	}
	return row.NewText(""), s.begin().ExpectNoEvents(s.statementContext(), rel, condition)
}
