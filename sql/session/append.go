package session

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// A client that appends records and waits for the outcome, as over HTTP, gets what an INSERT would give it. This file finds and locks the
// relations as a statement does, and reads each record before the append. If every record becomes its row as it is, the caller produces
// the records, which costs less. Otherwise statements write all of them (appendstatements.go).

// Append is one attempt to append a client's records. It holds the locks of their relations until Close.
type Append struct {
	db      *Database
	user    string
	s       *Session // nil if all topics are raw
	targets map[string]*Target
	// NeedsStatements is set once Judge has met a record that cannot be produced as it is.
	NeedsStatements bool
}

// Target is what a name in an append means.
type Target struct {
	Topic log.Topic
	// Relation is nil unless the topic is a table's or a stream's.
	Relation *catalog.Relation
	// Secured says that row security applies to the role. It may then write rows by its SQL privileges, and has none on the topic.
	Secured bool
	// codec reads a record as the applier will, and local by the role's settings. They are one if those make no difference.
	codec, local *ingest.Codec
	keys         ingest.KeyEvidence
}

// BeginAppend resolves the names of an append, checks the role's privileges, and waits for the locks of the relations.
func (d *Database) BeginAppend(ctx context.Context, o sql.Options, names []string) (_ *Append, err error) {
	a := &Append{db: d, user: o.User, targets: make(map[string]*Target, len(names))}
	if database, found := d.databaseOfAppend(names); found {
		if database != catalog.DatabaseID {
			other, _ := d.o.Catalog.Current().DatabaseByID(database)
			o.Database = other.Name
		}
		if a.s, err = d.newUnlistedSession(o); err != nil {
			return nil, err
		}
	}
	if err := a.resolveAndLock(ctx, names); err != nil {
		a.Close()
		return nil, err
	}
	return a, nil
}

// databaseOfAppend returns the database in which an append's session runs. It is the default one, unless all relations are named by topics
// of one other. found is false if all names are raw topics.
func (d *Database) databaseOfAppend(names []string) (database delta.RelationID, found bool) {
	for _, name := range names {
		rel := d.Guard().RelationOf(name)
		switch {
		case rel != nil && rel.Kind == catalog.Raw:
		case found && database != auth.DatabaseOf(rel):
			return catalog.DatabaseID, true
		default:
			database, found = auth.DatabaseOf(rel), true
		}
	}
	return database, found
}

func (a *Append) resolveAndLock(ctx context.Context, names []string) error {
	for {
		snap := a.db.o.Catalog.Current()
		var relations []*catalog.Relation
		for _, name := range names {
			t, err := a.resolve(snap, name)
			if err != nil {
				return err
			}
			a.targets[name] = t
			if t.Relation != nil {
				relations = append(relations, t.Relation)
			}
		}
		if a.s != nil {
			a.s.begin()
			slices.SortFunc(relations, func(a, b *catalog.Relation) int { return cmp.Compare(a.ID, b.ID) })
			for _, rel := range relations {
				if err := a.lock(ctx, rel); err != nil {
					return err
				}
			}
		}
		// DDL that has committed during the wait may have given a name to another relation.
		if a.db.o.Catalog.Current() == snap && (a.s != nil || relations == nil) {
			return nil
		}
		if a.s == nil && relations != nil {
			return errs.SQL(codes.SerializationFailure, "a relation was declared over a topic of the append")
		}
	}
}

func (a *Append) lock(ctx context.Context, rel *catalog.Relation) error {
	if a.db.o.Sequencer.MayHaveStrongLock(rel.ID) {
		var done func()
		ctx, done = a.beginActivity(ctx)
		defer done()
	}
	return a.s.clientError(ctx, a.s.lockRelation(ctx, rel, txn.RowExclusive))
}

// beginActivity shows an append that may wait in pg_stat_activity and pg_locks, and lets it be canceled. Appends have no connection limit, so
// one stays unlisted if it could take the place of a connection.
func (a *Append) beginActivity(ctx context.Context) (context.Context, func()) {
	d, role := a.db, a.s.identify().session.Role
	d.mu.Lock()
	if len(d.mu.sessions) < d.o.MaxSessions/2 && role.ConnectionLimit < 0 {
		d.mu.sessions[a.s.pid] = a.s
	}
	d.mu.Unlock()
	return a.s.beginActivity(ctx, "append")
}

// resolve returns what a name means: a raw topic, or else the table or stream that SQL would find, or else any other topic.
func (a *Append) resolve(snap *catalog.Snapshot, name string) (*Target, error) {
	topic, exists := a.db.o.Log.Topic(name)
	rel, _ := snap.ByTopic(topic.ID)
	named := false
	if a.s != nil && a.s.database == catalog.DatabaseID && (rel == nil || rel.Kind != catalog.Raw) {
		if r := a.findRelation(snap.In(catalog.DatabaseID), name); r != nil && r.IsTableOrStream() {
			rel, named = r, true
			topic, exists = a.db.o.Log.TopicByID(r.Topic)
		}
	}
	t := &Target{Topic: topic}
	if exists && rel != nil && rel.IsTableOrStream() {
		t.Relation = rel
	}
	if err := a.checkPrivileges(snap, t, cmp.Or(topic.Name, name)); err != nil {
		return nil, err
	}
	switch {
	case !exists:
		return nil, errs.New(errs.NotFound, "there is no topic %q, and no table or stream of that name", name)
	case t.Relation != nil && !named && wasRenamed(rel):
		// The client means the relation that had the name, or the one that is about to get it.
		return nil, errs.SQL(codes.UndefinedTable, "there is no table or stream %q: its topic belongs to %q", name, rel.Name).
			WithHint("Append to the relation by its present name.")
	}
	return t, nil
}

// findRelation looks a name up in the search path, and then as SCHEMA.NAME.
func (a *Append) findRelation(snap *catalog.Snapshot, name string) *catalog.Relation {
	for _, schema := range a.s.identify().path {
		if rel, ok := snap.Lookup(schema, name); ok && a.s.who().Reaches(snap, rel) == nil {
			return rel
		}
	}
	for i := range len(name) {
		if name[i] != '.' {
			continue
		}
		if rel, ok := snap.Lookup(name[:i], name[i+1:]); ok {
			return rel
		}
	}
	return nil
}

// topicAffixes matches what the default name of a topic may have beside its relation's name: a database, and a number.
var topicAffixes = regexp.MustCompile(`^(db\d+\.)?(.*?)(-\d+)?$`)

// wasRenamed reports whether a relation's topic is called after a name that the relation has lost.
func wasRenamed(rel *catalog.Relation) bool {
	stem := topicAffixes.ReplaceAllString(rel.TopicName, "$2")
	return rel.Options["topic"] == "" && stem != topicAffixes.ReplaceAllString(schemachange.TopicName(rel.Schema, rel.Name), "$2")
}

func (a *Append) checkPrivileges(snap *catalog.Snapshot, t *Target, topic string) error {
	rel := t.Relation
	if rel == nil || a.s == nil || auth.DatabaseOf(rel) != a.s.database {
		return a.db.May(a.user, access.Write, topic)
	}
	who := a.s.who()
	if a.s.inReadOnly() {
		return a.s.refuseWrite("an append")
	}
	// The statements check the privileges of a role under row security. A role without any must not get the lock.
	if t.Secured = !who.Bypasses(rel); t.Secured && a.db.Guard().Sees(who.Role.Name, rel) {
		return nil
	}
	return who.MayTopic(snap, access.Write, topic, rel)
}

// Target returns the meaning of one of the names that BeginAppend has got.
func (a *Append) Target(name string) *Target { return a.targets[name] }

// Judge reads a record for a partition, and returns the partition in which it belongs. That differs only if mayMove is set.
func (a *Append) Judge(t *Target, r record.Record, partition int32, mayMove bool) (_ int32, err error) {
	rel := t.Relation
	if rel == nil {
		return partition, nil
	}
	if t.codec == nil {
		if err := a.compile(t); err != nil {
			return 0, err
		}
	}
	if c := t.local.FindGenerated(r); c != nil {
		return 0, errs.SQL(bind.GeneratedAlways, "cannot insert a non-DEFAULT value into column %q", c.Name).
			WithDetail("It is a generated column.").WithHint("Leave it out of the record.")
	}
	t.codec.ExamineKey(r, &t.keys)
	if !a.NeedsStatements && t.local != t.codec && !t.codec.RequestsAlike(t.local, r) {
		a.NeedsStatements = true
	}
	if a.NeedsStatements {
		return partition, nil
	}
	choices := int32(0)
	if mayMove {
		choices = t.Topic.Partitions
	}
	v, err := t.codec.Judge(r, partition, choices)
	if v.Reason != "" && bind.RefuseSerialized(rel) != nil {
		return 0, errs.New(errs.Invalid, "%q refuses the record: %s", rel.Name, v.Reason)
	}
	// A statement computes the default that the record lacks, or else reports its fault as it does for any row.
	a.NeedsStatements = v.Reason != "" || v.Deletes && a.db.o.Catalog.Current().IsReferredTo(rel.ID)
	return v.Partition, err
}

// compile gives a target its codecs, and notes whether every record of its relation needs a statement.
func (a *Append) compile(t *Target) (err error) {
	rel := t.Relation
	if t.codec, err = a.db.takeCodec(rel); err != nil {
		return err
	}
	if t.local, err = t.codec.InSession(a.s.expression(nil).Settings()); err != nil {
		return err
	}
	hasTriggers := rel.FiringTrigger(catalog.OnChange, a.s.isReplica()) != nil || rel.GuardingTrigger(catalog.OnChange, false) != nil
	checksBySession := t.codec.ChecksBySession() && bind.RefuseSerialized(rel) == nil
	// The applier checks the constraints between rows only after the acknowledgement.
	if t.Secured || rel.Constrained() || hasTriggers || checksBySession || slices.ContainsFunc(rel.Columns, isAlwaysIdentity) {
		a.NeedsStatements = true
	}
	return nil
}

func isAlwaysIdentity(c catalog.Column) bool { return c.Identity == "a" && !c.Dropped }

// SettleKeys must follow the last call of Judge. If a table needs another key_format for the records, it sets that, and fails with 40001.
func (a *Append) SettleKeys(ctx context.Context) error {
	for t := range maps.Values(a.targets) {
		if t.codec == nil {
			continue
		}
		format, err := a.db.neededKeyFormat(ctx, t.Relation, t.keys)
		if err != nil {
			return err
		}
		if format == "" {
			continue
		}
		a.s.endTx(false) // The redefinition would wait for the append's own lock.
		if err := a.db.setKeyFormat(ctx, t.Relation, format); err != nil {
			return err
		}
		return errs.SQL(codes.SerializationFailure, "%q has got another key_format", t.Relation.Name)
	}
	return nil
}

// Notices returns what the append's triggers have raised.
func (a *Append) Notices() []sql.Notice {
	if a.s == nil {
		return nil
	}
	return a.s.Notices()
}

// Close releases the locks. Produced records must be durable by then, so that the next holder of a lock reads them.
func (a *Append) Close() {
	for t := range maps.Values(a.targets) {
		if t.codec != nil {
			a.db.returnCodec(t.codec)
		}
	}
	if a.s != nil {
		_ = a.s.Close() // the append has its outcome regardless
	}
}

// codecPool keeps the unused codecs of one version of a relation, because compiling one costs more than a small append.
type codecPool struct {
	rel *catalog.Relation
	sync.Pool
}

// codecPools has the pools by relation id, modulo its size. A collision only replaces a pool.
type codecPools [251]atomic.Pointer[codecPool]

func (p *codecPools) of(rel *catalog.Relation) *codecPool {
	slot := &p[uint32(rel.ID)%uint32(len(p))]
	pool := slot.Load()
	if pool == nil || pool.rel != rel {
		pool = &codecPool{rel: rel}
		slot.Store(pool)
	}
	return pool
}

func (d *Database) takeCodec(rel *catalog.Relation) (*ingest.Codec, error) {
	if codec, ok := d.codecs.of(rel).Get().(*ingest.Codec); ok {
		return codec, nil
	}
	return d.o.Codec(rel)
}

func (d *Database) returnCodec(codec *ingest.Codec) { d.codecs.of(codec.Relation).Put(codec) }
