package auth

import (
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/views/catalog"
)

// Guard answers for the doors that have no statement: Kafka, subscriptions, appends, backups. Its answers are those that a statement gets.
type Guard struct {
	Roles   func() *Roles
	Catalog func() *catalog.Snapshot
	Topics  interface {
		Topic(name string) (log.Topic, bool)
	}
}

// who finds a role; "" and who has no role are who may do what everybody may.
func (g *Guard) who(name string, database *catalog.Database) *Who {
	roles := g.Roles()
	if r := roles.ByName(name); r != nil {
		return roles.Who(r.OID, database)
	}
	return Nobody(roles)
}

// Allowed fails with 42501 unless a role has a right on a relation. Who is to get all of its rows or changes must not be one from whom policies
// hide some.
func (g *Guard) Allowed(role string, r *catalog.Relation, right catalog.Right) error {
	return g.allowed(role, r, right, true)
}

func (g *Guard) allowed(role string, r *catalog.Relation, right catalog.Right, acls bool) error {
	snap := g.Catalog()
	database, _ := snap.DatabaseByID(max(r.Database, catalog.DatabaseID))
	w := g.who(role, database)
	if w.Super {
		return nil
	}
	of := r
	if r.Kind == catalog.Rejected {
		of, _ = snap.ByID(r.Of)
	}
	if of == nil {
		return errs.SQL(codes.InsufficientPrivilege, "permission denied for table %s", r.Name)
	}
	have := w.Held(&of.Access, of.Class(), right)
	if acls {
		have = w.HeldOn(of, &of.Access, right)
	}
	if have != right {
		return errs.SQL(codes.InsufficientPrivilege, "permission denied for %s %s", wordOf(r), r.Name)
	}
	if !w.Bypasses(of) {
		return errs.SQL(codes.InsufficientPrivilege, "row-level security of %q hides rows from role %q", of.Name, role).
			WithHint("Use a SELECT statement, or ask for the attribute BYPASSRLS.")
	}
	return nil
}

// Superuser reports whether a role is one.
func (g *Guard) Superuser(role string) bool {
	database, _ := g.Catalog().DatabaseByID(catalog.DatabaseID)
	return g.who(role, database).Super
}

func wordOf(r *catalog.Relation) string {
	switch r.Kind {
	case catalog.View, catalog.MaterializedView, catalog.Sequence:
		return string(r.Kind)
	}
	return "table"
}

// operationRights are what grants on a relation must give for an operation of Kafka on its topic.
var operationRights = map[access.Operation]catalog.Right{access.Read: catalog.Select, access.Write: catalog.Insert | catalog.Update | catalog.Delete}

// Topic says what grants and policies say of a topic: see access.Policy.
func (g *Guard) Topic(who access.Principal, op access.Operation, topic string) (granted, refused bool) {
	name, isUser := strings.CutPrefix(string(who), "User:")
	if !isUser || g.Roles().ByName(name) == nil {
		return false, false
	}
	if topic == "" {
		for _, r := range g.Catalog().Relations() {
			if granted, refused := g.relation(name, op, r); r.TopicName != "" && granted && !refused {
				return true, false
			}
		}
		return false, false
	}
	t, ok := g.Topics.Topic(topic)
	if !ok {
		return false, false
	}
	r, ok := g.Catalog().ByTopic(t.ID)
	if !ok {
		return false, false
	}
	return g.relation(name, op, r)
}

func (g *Guard) relation(name string, op access.Operation, r *catalog.Relation) (granted, refused bool) {
	database, _ := g.Catalog().DatabaseByID(max(r.Database, catalog.DatabaseID))
	w := g.who(name, database)
	if op == access.Describe || op == access.DescribeConfigs {
		return w.Held(&r.Access, r.Class(), r.Class().Rights()) != 0, false
	}
	rights, ok := operationRights[op]
	if r.Kind != catalog.Table {
		rights &= catalog.Select | catalog.Insert
	}
	if !ok {
		return w.Owns(&r.Access), false
	}
	return w.May(&r.Access, r.Class(), rights), !w.Bypasses(r)
}

// May fails with 42501 unless a role may do something with a topic: an ACL or a grant on its relation allows it, and neither an ACL nor a policy is
// against it. Of all topics together ("") superusers alone may.
func (g *Guard) May(role string, op access.Operation, topic string) error {
	roles := g.Roles()
	r := roles.ByName(role)
	switch {
	case r != nil && r.Superuser:
		return nil
	case topic == "":
		return errs.SQL(codes.InsufficientPrivilege, "permission denied: role %q is no superuser", role)
	}
	_, allowed, denied := roles.ACLs().Verdict(access.User(role), "", op, access.Topic, topic)
	granted, refused := g.Topic(access.User(role), op, topic)
	if denied || refused || !allowed && !granted {
		return errs.SQL(codes.InsufficientPrivilege, "permission denied for topic %s", topic)
	}
	return nil
}
