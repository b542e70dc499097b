package auth

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/views/catalog"
)

// Guard answers for requests that are not statements: Kafka, subscriptions, appends, backups, status reports. It applies the rules of Subject to the
// newest roles and catalog.
type Guard struct {
	Roles   func() *Roles
	Catalog func() *catalog.Snapshot
	Topics  interface {
		Topic(name string) (log.Topic, bool)
	}
	// MayHaveLostRows reports whether the topic of a table or stream may have a row that had been changed, deleted or expired by a Position,
	// or a record that had been rejected or aborted.
	MayHaveLostRows func(*catalog.Relation, log.Position) bool
	// User is the role that has logged in, if it may be acting as another one.
	User string
}

// who resolves a role in the database of a relation, or in the default database if r is nil. An unknown role has the privileges of PUBLIC.
func (g *Guard) who(name string, snap *catalog.Snapshot, r *catalog.Relation) *Subject {
	roles := g.Roles()
	if role := roles.ByName(name); role != nil {
		database, _ := snap.DatabaseByID(DatabaseOf(r))
		return roles.Subject(role.OID, database)
	}
	return Nobody(roles)
}

// Allowed fails with 42501 unless a role has a privilege on all rows of a relation, as it is defined now.
func (g *Guard) Allowed(role string, r *catalog.Relation, right catalog.Right) error {
	snap := g.Catalog()
	if now, ok := snap.ByID(r.ID); ok {
		r = now
	}
	return g.who(role, snap, r).MayAllRows(snap, r, right)
}

// Superuser reports whether a role is one.
func (g *Guard) Superuser(role string) bool {
	r := g.Roles().ByName(role)
	return r != nil && r.Superuser
}

// Monitors reports whether a role may see the status of the whole server: superusers and members of pg_monitor or pg_read_all_stats do.
func (g *Guard) Monitors(role string) bool {
	return g.who(role, g.Catalog(), nil).SeesStatistics(nil)
}

// Sees reports whether status reports list a relation for a role: it has a privilege on the relation or on one of its columns, or monitors the server.
func (g *Guard) Sees(role string, r *catalog.Relation) bool {
	snap := g.Catalog()
	w := g.who(role, snap, r)
	if r.Kind == catalog.Rejected && !w.SeesStatistics(nil) {
		return w.MayAllRows(snap, r, catalog.Select) == nil
	}
	if w.SeesStatistics(nil) {
		return true
	}
	if w.Reaches(snap, r) != nil {
		return false
	}
	if w.Owns(&r.Access) || w.HeldOn(r, &r.Access, r.Class().Rights()) != 0 {
		return true
	}
	return slices.ContainsFunc(r.Columns, func(c catalog.Column) bool { return w.granted(c.ACL, rightsOf) != 0 })
}

// SeesTopic reports whether status reports list a topic for a role.
func (g *Guard) SeesTopic(role, topic string) bool {
	return g.Monitors(role) || g.May(role, access.Describe, topic) == nil
}

// RelationOf finds the relation of a topic; nil: there is none.
func (g *Guard) RelationOf(topic string) *catalog.Relation {
	t, ok := g.Topics.Topic(topic)
	if !ok {
		return nil
	}
	r, _ := g.Catalog().ByTopic(t.ID)
	return r
}

// Topic reports whether SQL grants allow an operation on a topic, and whether SQL refuses it whatever the ACLs say, as it does under row
// security. For the topic "" it reports whether any topic is granted. It is the Judge of an access.Policy.
func (g *Guard) Topic(who access.Principal, op access.Operation, topic string) (granted, refused bool) {
	name, isUser := strings.CutPrefix(string(who), "User:")
	if !isUser || g.Roles().ByName(name) == nil {
		return false, false
	}
	snap := g.Catalog()
	if topic != "" {
		r := g.RelationOf(topic)
		w := g.who(name, snap, r)
		granted, refused = w.topicGrants(snap, op, r)
		return granted && (op != access.Read || g.MayReadRecords(Read{w.Role.OID, r}) == nil), refused
	}
	return slices.ContainsFunc(snap.Relations(), func(r *catalog.Relation) bool {
		if r.TopicName == "" {
			return false
		}
		granted, refused := g.who(name, snap, r).topicGrants(snap, op, r)
		return granted && !refused
	}), false
}

// May fails with 42501 unless a role may do something with a topic: see Subject.MayTopic and MayReadRecords.
func (g *Guard) May(role string, op access.Operation, topic string) error {
	snap, r := g.Catalog(), g.RelationOf(topic)
	w := g.who(role, snap, r)
	if err := w.MayTopic(snap, op, topic, r); err != nil || op != access.Read || r == nil {
		return err
	}
	return g.MayReadRecords(Read{w.Role.OID, r})
}

// MayAny fails with 42501 unless there is a topic that a role may do something with.
func (g *Guard) MayAny(role string, op access.Operation) error {
	if g.Superuser(role) || g.Roles().ACLs().MayAny(access.Policy{Judge: g.Topic}, access.User(role), "", op, access.Topic) {
		return nil
	}
	return denied("permission denied: role %q has that privilege on no topic", role)
}
