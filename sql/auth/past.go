package auth

import (
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has the one rule for all that shows more than a relation's present rows: earlier states, changes and the records of its
// topic. SELECT reaches back to the Position from which the role has been able to select without a break (ReadsSince). The
// whole past, and all that records have beside their rows, is for superusers, owners, and roles with an ACL that allows Read on the relation's topic.

// never is later than every Position.
var never = log.Position{Epoch: math.MaxUint32, Sequence: math.MaxUint64}

func later(a, b log.Position) log.Position {
	if a.Less(b) {
		return b
	}
	return a
}

func earlier(a, b log.Position) log.Position {
	if a.Less(b) {
		return a
	}
	return b
}

// Read is a relation that a statement reads with the privileges of a role: its own, or that of a view's owner.
type Read struct {
	Role     uint32
	Relation *catalog.Relation
}

// joined returns the Position from which the role has been a member of each role, by the oldest chain of memberships. If inheriting is set,
// only the chains that pass privileges on count.
func (w *Subject) joined(inheriting bool) map[uint32]log.Position {
	since := map[uint32]log.Position{w.Role.OID: w.Role.Since}
	for todo := []*access.Role{w.Role}; len(todo) > 0; todo = todo[1:] {
		member := todo[0]
		if inheriting && !member.Inherit {
			continue
		}
		for _, m := range member.MemberOf {
			at := later(later(since[member.OID], member.Since), m.Since)
			known, isKnown := since[m.Role]
			if of := w.Roles.byOID[m.Role]; of != nil && (!isKnown || at.Less(known)) {
				since[m.Role] = at
				todo = append(todo, of)
			}
		}
	}
	return since
}

// changedSince returns the Position of the last change of anything about the role that a policy or a query can test: its name, and the names
// and memberships of the roles that it is in. A loss counts too, because it may lift a restriction.
func (w *Subject) changedSince() (since log.Position) {
	for oid := range w.joined(false) {
		if r := w.Roles.byOID[oid]; r != nil {
			since = later(since, r.Changed)
		}
	}
	return since
}

// heldSince returns the Position from which an ACL has given the role a privilege, or never. A grant that has ended counts if another one
// had begun by then. joined is the result of Subject.joined.
func (w *Subject) heldSince(acl catalog.ACL, ended []catalog.EndedGrant, right catalog.Right, joined map[uint32]log.Position) log.Position {
	since := never
	count := func(to uint32, from log.Position) {
		if to == catalog.Everybody || w.inherits[to] {
			since = earlier(since, later(from, later(joined[to], w.Role.Since)))
		}
	}
	for _, g := range acl {
		if g.Rights&right != 0 {
			count(g.To, g.Since)
		}
	}
	if at, ok := joined[readAllData]; ok && (right == catalog.Select || right == catalog.Usage) {
		since = earlier(since, at)
	}
	for _, g := range slices.Backward(ended) {
		if !g.Until.Less(since) {
			count(g.To, g.Since)
		}
	}
	return since
}

// ReadsSince returns the Position from which the role may read a relation's past, or zero for all of it. snap must be committed.
func (w *Subject) ReadsSince(snap *catalog.Snapshot, r *catalog.Relation) log.Position {
	if of, ok := snap.ByID(r.Of); ok && r.Kind == catalog.Rejected {
		r = of
	}
	if w.Super || w.hasReadACL(r) || r.Kind != catalog.View && w.Owns(&r.Access) {
		return log.Position{}
	}
	var since log.Position
	// A view reads with the privileges of its owner, which a member of the owner has had only since it joined.
	if r.Kind == catalog.View {
		since = w.MemberSince(r.OwnerID())
		if w.Owns(&r.Access) {
			return since
		}
		since = later(since, w.changedSince())
	}
	joined := w.joined(true)
	since = later(since, w.selectsSince(r, joined))
	since = later(since, w.filteredSince(snap, r, map[filter]bool{}))
	// The owner of a view needs neither of the next two privileges for the view's inputs.
	if d, ok := snap.DatabaseByID(DatabaseOf(r)); ok && w.May(&d.Access, catalog.ClassDatabase, catalog.Connect) {
		since = later(since, w.heldSince(d.Grants(catalog.ClassDatabase), d.Ended, catalog.Connect, joined))
	}
	if at := w.reachesSince(snap, r, joined); at != never {
		since = later(since, at)
	}
	return since
}

// reachesSince returns the Position from which the role has had USAGE on each schema in which a relation was, or never.
func (w *Subject) reachesSince(snap *catalog.Snapshot, r *catalog.Relation, joined map[uint32]log.Position) log.Position {
	usesSince := func(ns *catalog.Namespace) log.Position {
		if ns == nil {
			return never
		}
		return w.heldSince(ns.Grants(catalog.ClassSchema), ns.Ended, catalog.Usage, joined)
	}
	ns, _ := snap.In(DatabaseOf(r)).Namespace(r.Schema)
	since := usesSince(ns)
	for _, move := range slices.Backward(r.Moves) {
		if move.At.Less(since) {
			break
		}
		since = earlier(move.At, usesSince(snap.NamespaceByID(move.From)))
		if since == move.At {
			break
		}
	}
	return since
}

// filter is a relation as one role reads it.
type filter struct {
	role     uint32
	relation delta.RelationID
}

// filteredSince returns the Position of the last change of anything that decides which stored rows the role sees in a relation: its policies
// or its query, the views and routines that those use, and the roles as which they run. A read of the past applies today's definitions to the
// rows of that time, so it must not go back further.
func (w *Subject) filteredSince(snap *catalog.Snapshot, r *catalog.Relation, seen map[filter]bool) log.Position {
	if seen[filter{w.Role.OID, r.ID}] {
		return log.Position{}
	}
	seen[filter{w.Role.OID, r.ID}] = true
	since := r.FilteredSince
	follow := func(reader *Subject, inputs []delta.RelationID, text string) {
		if catalog.CalledIn(text) != nil {
			since = later(since, snap.Refiltered())
		}
		for _, id := range inputs {
			if in, ok := snap.ByID(id); ok {
				since = later(since, reader.filteredSince(snap, in, seen))
			}
		}
	}
	if r.Enabled { // Any membership may have brought a policy, or the ownership that bypasses them.
		since = later(since, later(r.OwnedSince, w.changedSince()))
		for _, at := range w.joined(true) {
			since = later(since, at)
		}
		for _, p := range r.Policies {
			follow(w, p.DependsOn, p.Using)
		}
	}
	if r.Kind == catalog.View {
		follow(w, r.DependsOn, r.Query) // with security_invoker
		database, _ := snap.DatabaseByID(DatabaseOf(r))
		if owner := w.Roles.Subject(r.OwnerID(), database); owner != nil {
			follow(owner, r.DependsOn, r.Query)
		}
	}
	return since
}

func (w *Subject) hasReadACL(r *catalog.Relation) bool {
	if r.TopicName == "" || w.Roles.acls == nil || w.Role.Name == "" {
		return false
	}
	_, allowed, denied := w.Roles.acls.Verdict(access.User(w.Role.Name), "", access.Read, access.Topic, r.TopicName)
	return allowed && !denied
}

// selectsSince returns the Position from which the role has had SELECT on a relation, or else on all the columns that it may select.
func (w *Subject) selectsSince(r *catalog.Relation, joined map[uint32]log.Position) log.Position {
	since := w.heldSince(r.Grants(r.Class()), r.Ended, catalog.Select, joined)
	if since != never {
		return since
	}
	var columns []log.Position
	for i := range r.Columns {
		if at := w.heldSince(r.Columns[i].ACL, r.Ended, catalog.Select, joined); at != never {
			columns = append(columns, at)
		}
	}
	if len(columns) == 0 {
		return never
	}
	return slices.MaxFunc(columns, log.Position.Compare)
}

// MemberSince returns the Position from which the role has been able to become another one. It is zero for the role itself, for a superuser,
// and for a role that is no member.
func (w *Subject) MemberSince(role uint32) log.Position {
	if w.Super || role == w.Role.OID {
		return log.Position{}
	}
	return w.joined(false)[role]
}

// CallsSince returns the Position from which the role has been able to call a routine in its present form. A SECURITY DEFINER routine reads
// no earlier state for the role.
func (w *Subject) CallsSince(snap *catalog.Snapshot, r *catalog.Routine) log.Position {
	since := w.MemberSince(r.OwnerID())
	if w.Owns(&r.Access) {
		return since
	}
	since = later(later(since, w.changedSince()), later(r.Since, snap.Refiltered()))
	return later(since, w.heldSince(r.Grants(catalog.ClassFunction), nil, catalog.Execute, w.joined(true)))
}

// ReadsSince returns the Position from which a statement may read the past, given all that it reads. Rows that are never changed or deleted
// set no limit, because their past is a part of their present.
func (g *Guard) ReadsSince(reads ...Read) (since log.Position) {
	snap := g.Catalog()
	for _, read := range reads {
		if hasPast(snap, read.Relation) {
			since = later(since, g.since(snap, read))
		}
	}
	return since
}

// WithInputs returns a read together with those of all that its relation is computed from. A materialized view goes on following its inputs
// while its owner may not read them, so its past reaches no further back than theirs.
func WithInputs(snap *catalog.Snapshot, read Read) []Read {
	reads := []Read{read}
	for i := 0; i < len(reads); i++ {
		role, r := reads[i].Role, reads[i].Relation
		if invoker := r.Options["security_invoker"]; invoker != "true" && invoker != "on" {
			role = r.OwnerID()
		}
		for _, id := range r.DependsOn {
			if in, ok := snap.ByID(id); ok && !slices.Contains(reads, Read{role, in}) {
				reads = append(reads, Read{role, in})
			}
		}
	}
	return reads
}

// hasPast reports whether an earlier state of a relation may have rows that its present state lacks.
func hasPast(snap *catalog.Snapshot, r *catalog.Relation) bool {
	switch r.Kind {
	case catalog.Table, catalog.MaterializedView, catalog.Rejected:
		return !r.OnlyAdds() && !r.Temporary()
	case catalog.View:
		// A function in the view's query is checked by itself.
		return slices.ContainsFunc(r.DependsOn, func(id delta.RelationID) bool {
			in, ok := snap.ByID(id)
			return !ok || hasPast(snap, in)
		})
	}
	return false
}

// since applies Subject.ReadsSince to the committed roles and definitions, in which alone the privileges are dated.
func (g *Guard) since(snap *catalog.Snapshot, read Read) log.Position {
	r := read.Relation
	if committed, ok := snap.ByID(r.ID); ok {
		r = committed
	}
	w := g.who(g.Roles().Name(read.Role), snap, r)
	since := w.ReadsSince(snap, r)
	if g.User == "" || g.User == w.Role.Name || since.IsZero() {
		return since
	}
	user := g.who(g.User, snap, r)
	if isFiltered := r.Enabled || r.Kind == catalog.View; isFiltered && !user.Super { // The filter may test session_user.
		since = later(since, user.changedSince())
	}
	return later(since, user.MemberSince(read.Role))
}

// CheckPast fails with 42501 if a Position is before since, a result of ReadsSince.
func CheckPast(since, at log.Position) error {
	if !at.Less(since) {
		return nil
	}
	e := denied("permission denied for the past at position %v", at).WithHint("%s", wholePastHint)
	if since == never {
		return e
	}
	return e.WithDetail("The role's privileges reach back to position %v.", since)
}

const wholePastHint = "The whole past of a relation is for its owner, and for roles with an ACL that allows Read on its topic."

// MayReadRecords fails with 42501 if the records of a table or stream may have values that were gone before the role could
// select them. A table's records are its whole past. A stream's records are its rows, unless it has been narrowed or has lost events.
// Rejected and aborted records have never been rows.
func (g *Guard) MayReadRecords(read Read) error {
	snap, r := g.Catalog(), read.Relation
	if !r.IsTableOrStream() {
		return nil
	}
	since := g.since(snap, read)
	if since.IsZero() {
		return nil
	}
	wasNarrowed := !r.NarrowedAt.IsZero() && !since.Less(r.NarrowedAt)
	if !wasNarrowed && !g.MayHaveLostRows(r, since) {
		return nil
	}
	return denied("permission denied for the records of %s", r.Name).
		WithDetail("They may have rows or fields that the role has never been able to select.").
		WithHint("Follow the rows with changes() or a subscription. %s", wholePastHint)
}

// ReadsWholeRecords reports whether a role may read what the records of a table or stream have beside their rows.
func (g *Guard) ReadsWholeRecords(role string, r *catalog.Relation) bool {
	w := g.who(role, g.Catalog(), r)
	return w.Super || w.Owns(&r.Access) || w.hasReadACL(r)
}

// MayReadRejected fails with 42501 unless a role may read rejected records, which have never been rows.
func (g *Guard) MayReadRejected(read Read) error {
	of, ok := g.Catalog().ByID(read.Relation.Of)
	if !ok || g.ReadsWholeRecords(g.Roles().Name(read.Role), of) { // An uncommitted relation has none yet.
		return nil
	}
	return denied("permission denied for the rejected records of %s", of.Name).
		WithHint("They are for its owner, and for roles with an ACL that allows Read on its topic. The owner can also grant SELECT on a view of them.")
}
