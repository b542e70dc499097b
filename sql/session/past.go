package session

import (
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file asks sql/auth how far back a session may read.

// guard returns a Guard that knows the session user, because SET ROLE opens a role's past only from when the user became its member.
func (s *Session) guard() *auth.Guard {
	g := s.db.Guard()
	g.User = s.identify().session.Role.Name
	return g
}

// ReadsSince implements route.Session.
func (s routeAdapter) ReadsSince(reads ...auth.Read) log.Position {
	if since := s.guard().ReadsSince(reads...); s.routines.callsSince.Less(since) {
		return since
	}
	return s.routines.callsSince
}

// readsSince returns the Position from which the current role may read the past of a relation.
func (s *Session) readsSince(rel *catalog.Relation) log.Position {
	return s.guard().ReadsSince(auth.WithInputs(s.db.o.Catalog.Current(), auth.Read{Role: s.who().Role.OID, Relation: rel})...)
}

// mayReadRejected fails with 42501 if a statement reads rejected records, and its role may not read whole records.
func (s *Session) mayReadRejected(p *prepared) error {
	for _, read := range p.calls.Reads {
		if read.Relation.Kind != catalog.Rejected {
			continue
		}
		if err := s.guard().MayReadRejected(read); err != nil {
			return err
		}
	}
	return nil
}

// limitPastOfDefiner keeps a SECURITY DEFINER routine that is called under miracledb.as_of from reading further back than its caller has
// been able to call it. It returns the function that lifts the limit.
func (s *Session) limitPastOfDefiner(r *catalog.Routine) (lift func()) {
	outer := s.routines.callsSince
	for _, since := range []log.Position{s.who().CallsSince(s.db.o.Catalog.Current(), r), s.identify().session.MemberSince(s.who().Role.OID)} {
		if s.routines.callsSince.Less(since) {
			s.routines.callsSince = since
		}
	}
	return func() { s.routines.callsSince = outer }
}
