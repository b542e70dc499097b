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

// expectNoEvents implements expect_no_events(stream, tags, position), an optimistic check: the transaction fails, at once or at its commit,
// if another has appended an event with all the tags after that position. A NULL position, which is max(_position) of no events, is the
// start of the log.
func (s *Session) expectNoEvents(args []row.Value) (row.Value, error) {
	if args[0].IsNull() || args[1].IsNull() || slices.ContainsFunc(args[1].List(), func(v row.Value) bool { return v.Kind() != row.KindText }) {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "expect_no_events needs a stream and a one-dimensional array of tags, without nulls")
	}
	rel, err := s.relationOf(delta.RelationID(args[0].Int()))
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
	if !args[2].IsNull() {
		condition.After = args[2].Int()
	}
	for _, tag := range args[1].List() {
		condition.Tags = append(condition.Tags, strings.Clone(tag.Str()))
	}
	return row.NewText(""), s.begin().ExpectNoEvents(s.statementContext(), rel, condition)
}
