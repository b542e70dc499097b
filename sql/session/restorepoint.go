package session

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxPointName is the greatest length of a restore point's name in bytes, as in PostgreSQL.
const maxPointName = 63

// createRestorePoint implements create_restore_point(name). It appends a named marker to the log, which a point-in-time restore can take as its
// target, and returns the marker's Position.
func (s *Session) createRestorePoint(name string) (row.Value, error) {
	if !s.who().Super {
		return row.Null, denied("must be superuser to call create_restore_point()")
	}
	if err := s.db.refuseOnStandby("create_restore_point()"); err != nil {
		return row.Null, err
	}
	if name == "" || len(name) > maxPointName {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "the name of a restore point must have 1 to %d bytes", maxPointName)
	}
	ctx := s.statementContext()
	ticket, err := s.db.MarkTime(ctx, catalog.RestorePointKey+name)
	if err != nil {
		return row.Null, err
	}
	return row.NewText(ticket.Position.String()), ticket.Wait(ctx)
}
