package session

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// sequenceFunction answers the functions of sequences; ok is false for others.
func (s *Session) sequenceFunction(function string, args []row.Value) (v row.Value, ok bool, err error) {
	switch function {
	case "nextval", expr.NextIdentityName, "currval", "setval", "pg_sequence_last_value":
	case "lastval":
		last, called := s.sequenceValues.values[s.sequenceValues.last]
		rel, found := s.snapshot().ByID(s.sequenceValues.last)
		if !called || !found {
			return row.Null, true, errs.SQL(codes.ObjectNotInPrerequisiteState, "lastval is not yet defined in this session")
		}
		return row.NewInt(last), true, s.checkSequencePrivilege(rel, "currval")
	default:
		return row.Null, false, nil
	}
	rel, found := s.snapshot().ByOID(delta.RelationID(args[0].Int()))
	if !found {
		return row.Null, true, errs.SQL(codes.UndefinedTable, "could not open relation with OID %d", args[0].Int())
	}
	if rel.Kind != catalog.Sequence {
		return row.Null, true, errs.SQL(codes.WrongObjectType, "%q is not a sequence", rel.Name)
	}
	if function == expr.NextIdentityName {
		function = "nextval"
	} else if err := s.checkSequencePrivilege(rel, function); err != nil {
		return row.Null, true, err
	}
	if function == "currval" {
		last, called := s.sequenceValues.values[rel.ID]
		if !called {
			return row.Null, true, errs.SQL(codes.ObjectNotInPrerequisiteState, "currval of sequence %q is not yet defined in this session", rel.Name)
		}
		return row.NewInt(last), true, nil
	}
	v, err = s.callCounter(s.statementContext(), function, rel, args)
	return v, true, err
}

var sequenceRights = map[string]catalog.Right{"nextval": catalog.Usage | catalog.Update, "setval": catalog.Update,
	"currval": catalog.Usage | catalog.Select, "pg_sequence_last_value": catalog.Usage | catalog.Select}

// checkSequencePrivilege checks the privileges on a sequence: USAGE or UPDATE for its next value, UPDATE to set it, USAGE or SELECT to read it.
func (s *Session) checkSequencePrivilege(rel *catalog.Relation, function string) error {
	who := s.who()
	if who.Super || who.Held(&rel.Access, catalog.ClassSequence, sequenceRights[function]) != 0 {
		return nil
	}
	return denied("permission denied for sequence %s", rel.Name)
}

// lockSequence takes the lock that ALTER SEQUENCE waits for, and returns the sequence's definition under that lock.
func (s *Session) lockSequence(ctx context.Context, rel *catalog.Relation) (*catalog.Relation, error) {
	if err := s.lockRelation(ctx, rel, txn.RowExclusive); err != nil {
		return nil, err
	}
	now, found := s.snapshot().ByID(rel.ID)
	if !found {
		return nil, errs.SQL(codes.UndefinedTable, "could not open relation with OID %d", rel.ID)
	}
	return now, nil
}

// callCounter implements nextval, setval and pg_sequence_last_value, which use the sequence's counter.
func (s *Session) callCounter(ctx context.Context, function string, rel *catalog.Relation, args []row.Value) (_ row.Value, err error) {
	if function != "pg_sequence_last_value" {
		if s.inReadOnly() {
			return row.Null, s.refuseWrite(function + "()")
		}
		if rel, err = s.lockSequence(ctx, rel); err != nil {
			return row.Null, err
		}
	}
	c, err := s.db.counter(ctx, rel)
	if err != nil {
		return row.Null, err
	}
	switch function {
	case "pg_sequence_last_value":
		last, called, _ := c.state()
		if !called {
			return row.Null, nil
		}
		return row.NewInt(last), nil
	case "setval":
		n, called := args[1].Int(), len(args) < 3 || args[2].Bool()
		if info := rel.Sequence; n < info.Min || n > info.Max {
			return row.Null, errs.SQL(codes.NumericValueOutOfRange, "setval: value %d is out of bounds for sequence %q (%d..%d)", n, rel.Name, info.Min, info.Max)
		}
		if err := s.storeMark(ctx); err != nil {
			return row.Null, err
		}
		if err := c.set(ctx, s.db, rel, n, called); err != nil {
			return row.Null, err
		}
		if called {
			s.noteSequenceValue(rel.ID, n, false) // setval affects currval, and does not change which sequence lastval reads.
		}
		return row.NewInt(n), nil
	}
	n, err := c.next(ctx, s.db, rel)
	if err != nil {
		return row.Null, err
	}
	s.noteSequenceValue(rel.ID, n, true)
	return row.NewInt(n), nil
}

// sequenceValues are the values that a session has taken from sequences, for currval and lastval.
type sequenceValues struct {
	values map[delta.RelationID]int64
	last   delta.RelationID
}

func (s *Session) noteSequenceValue(id delta.RelationID, n int64, last bool) {
	if s.sequenceValues.values == nil {
		s.sequenceValues.values = map[delta.RelationID]int64{}
	}
	s.sequenceValues.values[id] = n
	if last {
		s.sequenceValues.last = id
	}
}

// sequenceRow is a sequence read as a relation.
func (s *Session) sequenceRow(ctx context.Context, rel *catalog.Relation) ([]row.Row, error) {
	c, err := s.db.counter(ctx, rel)
	if err != nil {
		return nil, err
	}
	last, called, left := c.state()
	return []row.Row{{row.NewInt(last), row.NewInt(left), row.NewBool(called)}}, nil
}
