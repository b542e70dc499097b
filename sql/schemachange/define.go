package schemachange

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// definer builds the catalog records of one DDL statement.
type definer struct {
	s   *Changer
	ctx context.Context // of the statement
	// roles are the roles when the statement began, or nil.
	roles *auth.Roles
	// unlocked is set for a record that must wait for nobody: see CreateTopic.
	unlocked bool
	// temporary is set for objects that the session alone has.
	temporary bool
	// continued are the materialized views whose new circuits go on from their stored rows, so that a new query loses no history.
	continued map[delta.RelationID]bool
	// replaced is the materialized view that the statement gives another query.
	replaced delta.RelationID
	// discardsExpired says that this view may lose what expired rows have contributed to it.
	discardsExpired bool
	// gaining is that view if the commit will check that it keeps its published events: see deferSentEvents.
	gaining delta.RelationID
	// before is the catalog under which that view has run, if the statement has changed what its text means. Otherwise it is nil.
	before *catalog.Snapshot
	// untried is set if the query of that view cannot run before the commit.
	untried bool
	// vacant are the topic names that the statement has found free in a Kafka cluster: no other program has a topic of that name.
	vacant []string
	// doomed are the relations that the statement drops.
	doomed []delta.RelationID
	// deletesTopics is set if the statement asks for the deletion of the topics whose relations it drops.
	deletesTopics bool
	// kept is the raw relation that keepTopic is adding. Its database and its owner are not the session's.
	kept delta.RelationID
	// respelling is set while the records of a Respelling are added, which checks the routines when it has them all.
	respelling bool
	// emptying is set while tables get empty successors, over which their views are computed again.
	emptying bool
	// truncates is set for TRUNCATE of streams, whose privilege covers the views over them.
	truncates bool
}

// define starts the records of a statement about single objects, shared or temporary.
func (s *Changer) define(ctx context.Context, st plan.Statement) (*definer, error) {
	if !st.ChangesCatalog() {
		return s.defineTemporary(ctx)
	}
	return s.defineShared(ctx)
}

// Lock takes the catalog lock alone, until the transaction ends.
func (s *Changer) Lock(ctx context.Context) error {
	_, err := s.defineAlone(ctx)
	return err
}

// defineShared starts records that may be made beside those of other transactions.
func (s *Changer) defineShared(ctx context.Context) (*definer, error) {
	return s.lockCatalog(ctx, onObjects)
}

// defineAlone starts records that depend on the whole catalog.
func (s *Changer) defineAlone(ctx context.Context) (*definer, error) {
	return s.lockCatalog(ctx, onCatalog)
}

// dependence says what a statement's records may depend on, and so which other definitions it waits for.
type dependence uint8

const (
	onObjects dependence = iota
	onDatabase
	onCatalog
)

func (s *Changer) lockCatalog(ctx context.Context, depends dependence) (*definer, error) {
	if s.session.ReadOnly() {
		return nil, errs.SQL(codes.ReadOnlySQLTransaction, "cannot execute DDL in a read-only transaction")
	}
	// In this order a waiting statement holds nothing that an open transaction of its database may come to need.
	if err := s.lockDefinition(ctx, databaseLock(s.session.Database()), depends >= onDatabase); err != nil {
		return nil, err
	}
	if err := s.lockDefinition(ctx, catalogLock, depends == onCatalog); err != nil {
		return nil, err
	}
	if _, err := s.db.o.Sequencer.AwaitAllApplied(ctx); err != nil {
		return nil, err
	}
	if s.definingSince == nil {
		s.definingSince = s.db.o.Catalog.Current()
	}
	return &definer{s: s, ctx: ctx, roles: s.roles()}, s.Refresh()
}

func (d *definer) id() delta.RelationID {
	if d.temporary {
		return d.s.db.o.Temporary.ID()
	}
	return d.s.db.ids.take(d.s.db.o.Catalog.Current().NextID())
}

// add checks records, takes their locks and adds them to the transaction, whose later statements see them.
func (d *definer) add(rs ...*catalog.Record) error {
	for _, r := range rs {
		if d.temporary && !r.Dropped {
			if err := d.s.db.o.Temporary.CheckIDs(); err != nil {
				return err
			}
		}
		if err := refuseOptionsOfTopics(r); err != nil {
			return err
		}
		if err := d.checkLevel(r); err != nil {
			return err
		}
		if err := d.keepsReferred(r.Relation); err != nil {
			return err
		}
		if err := d.keepsShards(r); err != nil {
			return err
		}
		if err := d.keepsWatermarks(r); err != nil {
			return err
		}
		if err := d.placeKeptRows(r.Relation); err != nil {
			return err
		}
		if err := d.mayShadow(r.Relation); err != nil {
			return err
		}
		if err := d.keepsEvents(r); err != nil {
			return err
		}
		if err := d.keepsTriggers(r); err != nil {
			return err
		}
		if err := d.mayDeleteTopic(r.Relation); err != nil {
			return err
		}
		if err := d.comparesNoEncrypted(r); err != nil {
			return err
		}
		r.Owner = d.s.who().Role.Name
		d.place(r)
		if r.Relation != nil && hasRecords(r.Relation) && !d.awaitsRaise(r) {
			r.Relation.Mapping = d.s.db.chooseMapping()
		}
		d.s.passMeaning(r.Relation)
		d.s.keepDistinct(r.Relation)
		d.s.keepReprocessed(r.Relation)
		if err := d.completeStages(r); err != nil {
			return err
		}
		if err := d.timed(r); err != nil {
			return err
		}
		if err := d.lockRecord(r); err != nil {
			return err
		}
		if err := d.keepsRoutines(r); err != nil {
			return err
		}
		d.noteSpace(r)
		r.Version = d.s.snapshot().Version(r.ID) + 1
		next, err := d.s.snapshot().With(r)
		if err != nil {
			return err
		}
		if err := d.checkSettings(next, r); err != nil {
			return err
		}
		if err := d.s.session.Tx().Define(r); err != nil {
			return err
		}
		d.s.overlay = next
		if err := d.checkStagedReaders(r); err != nil {
			return err
		}
	}
	return nil
}

// keepsReferred fails when a new definition lacks a unique index that foreign keys refer to.
func (d *definer) keepsReferred(next *catalog.Relation) error {
	if next == nil || next.Kind != catalog.Table {
		return nil
	}
	for child, fk := range rows.Referring(d.s.snapshot(), next) {
		if fk.Index == 0 || child.ID == next.ID { // It refers to the primary key, or belongs to this table itself.
			continue
		}
		if !slices.ContainsFunc(next.Indexes, func(x catalog.Index) bool { return x.ID == fk.Index }) {
			return errs.SQL(codes.DependentObjectsStillExist, "cannot drop a unique key of table %s because other objects depend on it", next.Name).
				WithDetail("constraint %s on table %s depends on it", fk.Name, child.Name).
				WithHint("Drop that constraint first.")
		}
	}
	return nil
}

// place puts a new object into the session's database.
func (d *definer) place(r *catalog.Record) {
	if r.ID == d.kept {
		return
	}
	snap := d.s.snapshot()
	if r.Relation != nil {
		r.Relation.Database = snap.Within()
		if old, known := snap.ByID(r.ID); known {
			r.Relation.Database = old.Database
		} else if name := r.Relation.TopicName; name == catalog.ProgressTopic || name == log.SchemasTopic && r.Relation.Kind == catalog.Raw { // all databases share them
			r.Relation.Database = 0
		}
	}
	if t := r.Type; t != nil {
		t.Database = snap.Within()
		if old, known := snap.TypeByID(t.OID()); known {
			t.Database = old.Database
		}
	}
	if n := r.Namespace; n != nil && !r.Dropped {
		n.Database = snap.Within()
	}
	d.begin(r)
}

// begin gives a new object its owner and its initial grants.
func (d *definer) begin(r *catalog.Record) {
	if d.s.snapshot().Version(r.ID) > 0 || r.Dropped {
		return
	}
	role, snap := d.s.who().Role.OID, d.s.snapshot()
	made := func(a *catalog.Access, schema string, c catalog.Class) {
		if a.Owner == 0 && a.ACL == nil {
			a.Owner, a.ACL = owner(role), snap.InitialACL(role, schema, c)
		}
	}
	switch {
	case r.Relation != nil && r.Relation.Kind != catalog.Rejected && r.Relation.Replaces == 0:
		made(&r.Relation.Access, r.Relation.Schema, r.Relation.Class())
	case r.Namespace != nil:
		made(&r.Namespace.Access, "", catalog.ClassSchema)
	case r.Routine != nil:
		made(&r.Routine.Access, r.Routine.Schema, catalog.ClassFunction)
	case r.Type != nil:
		made(&r.Type.Access, r.Type.Schema, catalog.ClassType)
	case r.Database != nil && r.ID != catalog.DatabaseID:
		made(&r.Database.Access, "", catalog.ClassDatabase)
	}
}

func newTopicID() log.TopicID {
	var id log.TopicID
	_, _ = rand.Read(id[:])
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80 // the version and variant bits of a random UUID
	return id
}

// topicOf returns a relation's topic for a catalog record, with the transaction's changes. It returns nil if the relation has no topic.
func (s *Changer) topicOf(rel *catalog.Relation) *log.TopicRecord {
	if rel.Topic.IsZero() {
		return nil
	}
	r := &log.TopicRecord{ID: rel.Topic.String(), Name: rel.TopicName, Partitions: 1}
	if own := s.session.Tx().Topic(rel.Topic); own != nil {
		*r = *own
	} else if t, ok := s.db.o.Log.TopicByID(rel.Topic); ok {
		r.Name, r.Partitions, r.Config = t.Name, t.Partitions, t.Config
	}
	return r
}

func (s *Changer) comment(ctx context.Context, st *plan.Comment) error {
	d, err := s.define(ctx, st)
	if err != nil {
		return err
	}
	if st.Relation == nil {
		ns, ok := s.snapshot().Namespace(st.Schema)
		if !ok {
			return errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", st.Schema)
		}
		return d.add(&catalog.Record{ID: ns.ID, Namespace: &catalog.Namespace{ID: ns.ID, Name: ns.Name, Comment: st.Text, Access: ns.Access}})
	}
	if err := d.lockTable(st.Relation, txn.ShareUpdateExclusive); err != nil {
		return err
	}
	next := clone(st.Relation)
	switch {
	case st.Part != "":
		next.Comments = maps.Clone(next.Comments)
		if next.Comments == nil {
			next.Comments = map[string]string{}
		}
		next.Comments[st.Part] = st.Text
		if st.Text == "" {
			delete(next.Comments, st.Part)
		}
	case st.Column < 0:
		next.Comment = st.Text
	default:
		next.Columns = append([]catalog.Column(nil), st.Relation.Columns...)
		next.Columns[st.Column].Comment = st.Text
	}
	return d.add(&catalog.Record{ID: next.ID, Relation: next, Topic: s.topicOf(next)})
}

// clone returns a copy of a relation in which the caller may set ids. A plan's own relation must not change, because the plan may run again
// after a rollback. Only the lists of indexes, checks and foreign keys are copied; the columns and maps are shared.
func clone(rel *catalog.Relation) *catalog.Relation {
	c := *rel
	c.Indexes, c.Checks, c.ForeignKeys = slices.Clone(rel.Indexes), slices.Clone(rel.Checks), slices.Clone(rel.ForeignKeys)
	return &c
}
