package auth

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/views/catalog"
)

func denied(format string, args ...any) *errs.Error {
	return errs.SQL(codes.InsufficientPrivilege, format, args...)
}

// DatabaseOf returns the id of a relation's database, or that of the default database if r is nil.
func DatabaseOf(r *catalog.Relation) delta.RelationID {
	if r == nil {
		return catalog.DatabaseID
	}
	return max(r.Database, catalog.DatabaseID)
}

// Reaches fails with 42501 unless the role could name a relation in a statement: it has CONNECT on its database and USAGE on its schema.
func (w *Subject) Reaches(snap *catalog.Snapshot, r *catalog.Relation) error {
	if w.Super {
		return nil
	}
	id := DatabaseOf(r)
	if d, ok := snap.DatabaseByID(id); ok && !w.May(&d.Access, catalog.ClassDatabase, catalog.Connect) {
		return denied("permission denied for database %s", d.Name)
	}
	if ns, ok := snap.In(id).Namespace(r.Schema); ok && !w.May(&ns.Access, catalog.ClassSchema, catalog.Usage) {
		return denied("permission denied for schema %s", ns.Name)
	}
	return nil
}

// MayAllRows fails with 42501 unless the role reaches a relation, has a privilege on it, and no policy hides rows from it.
func (w *Subject) MayAllRows(snap *catalog.Snapshot, r *catalog.Relation, right catalog.Right) error {
	if w.Super {
		return nil
	}
	if err := w.Reaches(snap, r); err != nil {
		return err
	}
	of := r
	if r.Kind == catalog.Rejected {
		of, _ = snap.ByID(r.Of)
	}
	if of == nil || w.HeldOn(of, &of.Access, right) != right {
		return denied("permission denied for %s %s", wordOf(r), r.Name)
	}
	if !w.Bypasses(of) {
		return denied("row-level security of %q hides rows from role %q", of.Name, w.Role.Name).
			WithHint("This operation needs all rows. Use a statement to which the policies apply, or ask for the attribute BYPASSRLS.")
	}
	return nil
}

func wordOf(r *catalog.Relation) string {
	switch r.Kind {
	case catalog.View, catalog.MaterializedView, catalog.Sequence:
		return string(r.Kind)
	}
	return "table"
}

// MayTopic fails with 42501 unless the role may do something with a topic: an ACL or a grant on its relation r allows it, and neither an ACL nor a
// policy is against it. r may be nil. The topic "" stands for all topics together, which is for superusers.
func (w *Subject) MayTopic(snap *catalog.Snapshot, op access.Operation, topic string, r *catalog.Relation) error {
	switch {
	case w.Super:
		return nil
	case topic == "":
		return denied("permission denied: role %q is not a superuser", w.Role.Name)
	}
	_, aclAllows, aclDenies := w.Roles.acls.Verdict(access.User(w.Role.Name), "", op, access.Topic, topic)
	granted, refused := w.topicGrants(snap, op, r)
	isAllowed, isDenied := aclAllows || granted, aclDenies || refused
	if w.Role.Name == "" || isDenied || !isAllowed {
		return denied("permission denied for topic %s", topic)
	}
	return nil
}

// MayTakeOver fails with 42501 unless the role may read, write and delete a topic, as the owner of a relation over it does. raw is the topic's
// present relation, and may be nil; DELETE on it counts as the privilege to delete.
func (w *Subject) MayTakeOver(snap *catalog.Snapshot, topic string, raw *catalog.Relation) error {
	may := func(op access.Operation) bool { return w.MayTopic(snap, op, topic, raw) == nil }
	_, _, aclDeniesDelete := w.Roles.acls.Verdict(access.User(w.Role.Name), "", access.Delete, access.Topic, topic)
	mayDelete := func() bool {
		if may(access.Delete) {
			return true
		}
		return raw != nil && !aclDeniesDelete && w.May(&raw.Access, raw.Class(), catalog.Delete)
	}
	if may(access.Read) && may(access.Write) && mayDelete() {
		return nil
	}
	return denied("permission denied for topic %s", topic).
		WithDetail("A relation over a topic, or with its name, needs the privileges to read, write and delete the topic.").
		WithHint("Choose another name, or ask for SELECT, INSERT and DELETE on the topic.")
}

// topicGrants reports whether grants allow an operation on the topic of r, which may be nil. refused overrides any ACL: it is set if row
// security hides rows from the role, or if the relation is internal.
func (w *Subject) topicGrants(snap *catalog.Snapshot, op access.Operation, r *catalog.Relation) (granted, refused bool) {
	if r == nil || r.Internal() { // the partial results of views have rows that grants and policies hide
		return false, r != nil && !w.Super
	}
	rights, onRecords := operations[op]
	switch {
	case op == access.Describe || op == access.DescribeConfigs:
		granted = w.Held(&r.Access, r.Class(), r.Class().Rights()) != 0
	case !onRecords:
		granted = w.Owns(&r.Access)
	case r.Kind == catalog.Table:
		granted = w.May(&r.Access, r.Class(), rights)
	default:
		granted = w.May(&r.Access, r.Class(), rights&(catalog.Select|catalog.Insert))
	}
	return granted && w.Reaches(snap, r) == nil, onRecords && !w.Bypasses(r)
}

// ReadsAll returns the test whether the role may read every row and column of a relation, as it is defined in a catalog.
func (w *Subject) ReadsAll(snap *catalog.Snapshot) func(*catalog.Relation) bool {
	return func(r *catalog.Relation) bool {
		now, ok := snap.ByID(r.ID)
		return ok && w.MayAllRows(snap, now, catalog.Select) == nil
	}
}
