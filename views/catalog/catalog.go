package catalog

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

// FirstID is the first id of a user's object (PostgreSQL's FirstNormalObjectId).
const FirstID delta.RelationID = 16384

// PublicID is the OID of the schema public, as in PostgreSQL.
const PublicID delta.RelationID = 2200

// Catalog applies catalog records in log order and publishes a Snapshot after each.
type Catalog struct {
	current atomic.Pointer[Snapshot]
	losses  atomic.Pointer[Losses] // nil if the node has lost no rows
	mu      struct {
		sync.Mutex
		system          []*Relation
		counts          map[uint64]Count
		dropCount       int
		history         history
		erasures        []*Erasure
		skippedErasures []*Erasure
		layouts         map[log.TopicID][]Layout
		gaps            map[log.TopicID]log.Position
		topics          map[log.TopicID]topicPast
		abandoned       map[AbandonedRows]bool
	}
}

// New returns a catalog with the schema public, the system relations given, and no user objects.
func New(system ...*Relation) *Catalog {
	c := &Catalog{}
	s := &Snapshot{
		byName:           newPersistentMap[qualifiedName, *Relation](),
		byTopic:          newPersistentMap[log.TopicID, *Relation](),
		byConstraintName: newPersistentMap[qualifiedName, relationSet](),
		versions:         newPersistentMap[delta.RelationID, uint64](),
		namespaces:       map[qualifiedName]*Namespace{},
		overloads:        newPersistentMap[qualifiedName, []*Routine](),
		successors:       newPersistentMap[delta.RelationID, delta.RelationID](),
		nextID:           FirstID,
		cache:            &derivedCache{},

		acrossRoutines: &sync.Map{},
		enums:          Enums{committed: new(sync.Map)},
	}
	const pgCatalogID, informationSchemaID = 11, 13000
	for id, n := range map[delta.RelationID]string{PublicID: "public", pgCatalogID: "pg_catalog", informationSchemaID: "information_schema"} {
		s.applyNamespace(&Record{ID: id, Namespace: &Namespace{ID: id, Name: n}})
	}
	s.namespaces[builtinPublic].Comment = "standard public schema"
	for _, r := range system {
		s.put(r)
	}
	c.mu.system, c.mu.history, c.mu.topics = system, newHistory(), map[log.TopicID]topicPast{}
	c.mu.abandoned = map[AbandonedRows]bool{}
	c.current.Store(s)
	return c
}

// Compile sets the function that compiles the expressions of indexes. It is called once, before the first record.
func (c *Catalog) Compile(f func(*Relation) (Program, error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := *c.current.Load()
	s.compile = f
	c.current.Store(&s)
}

// Current is the newest Snapshot.
func (c *Catalog) Current() *Snapshot { return c.current.Load() }

// Bind binds an enum to its newest committed version.
func (c *Catalog) Bind(t row.Type) row.Type { return c.Current().enums.Bind(t) }

// Change is a relation's definition before and after a record. Before is nil for a new relation, and After for a dropped one.
type Change struct{ Before, After *Relation }

// Apply is ApplyAll for one record. It returns the definition of the record's relation before and after.
func (c *Catalog) Apply(r *Record, p log.Position) (before, after *Relation, err error) {
	before = c.Current().byID.at(r.ID)
	_, err = c.ApplyAll(p, r)
	return before, c.Current().byID.at(r.ID), err
}

// ApplyAll applies the records of the append at p, and returns the definitions that changed. Readers see all records or none. A version
// that was applied already changes nothing: a replay is harmless.
func (c *Catalog) ApplyAll(p log.Position, records ...*Record) (changes []Change, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.current.Load()
	for _, r := range records {
		old := s
		if s, err = c.apply(old, r, p); err != nil {
			return nil, err
		}
		if before, after := old.byID.at(r.ID), s.byID.at(r.ID); before != after {
			changes = append(changes, Change{before, after})
			for _, id := range partIDs(before, after) { // A view over shards has internal views (parts), which change with it.
				changes = append(changes, Change{old.byID.at(id), s.byID.at(id)})
			}
		}
		if r.Type != nil { // A new version of an enum replaces the definitions that use it.
			for before, after := range s.ReboundSince(old) {
				c.noteLayout(r, after, p)
				changes = append(changes, Change{before, after})
			}
		}
	}
	c.current.Store(s)
	return changes, nil
}

// apply returns the snapshot after one record. The caller holds mu.
func (c *Catalog) apply(old *Snapshot, r *Record, p log.Position) (*Snapshot, error) {
	if r.Count != nil {
		c.setCount(*r.Count)
		return old, nil
	}
	s, err := old.With(r)
	if err != nil || s == old {
		return old, err
	}
	s.position = p
	c.dateAccess(old, s, r, p)
	c.noteRestatement(old, s, r, p)
	c.noteTopicPast(s, r)
	c.noteAbandoned(s, r)
	if r.Prune != nil {
		c.mu.history.prune(r.Prune)
		return s, nil
	}
	if r.Dropped {
		c.mu.dropCount++
	}
	if r.Type != nil && r.Type.enum != nil {
		r.Type.enum.Committed.Store(r.Type.enum)
	}
	if e := r.Erasure; e != nil && e.Skipped {
		c.mu.skippedErasures = append(c.mu.skippedErasures, e)
	} else if e != nil {
		e.locate(s, p)
		c.mu.erasures = append(c.mu.erasures, e)
	}
	if r.Member != nil {
		r.Member.Since = p
	}
	before, after := old.byID.at(r.ID), s.byID.at(r.ID)
	if after != nil {
		after.Since, after.RowsSince = p, p
		// Readers need not wait while a new index is filled.
		if before != nil && len(before.Indexes) < len(after.Indexes) && len(before.Columns) == len(after.Columns) {
			after.RowsSince = before.RowsSince
		}
	}
	for _, id := range partIDs(before, after) {
		if part := s.byID.at(id); part != nil {
			part.Since, part.RowsSince = p, p
		}
		c.mu.history.note(old, s, id, p)
	}
	c.forgetCounter(before, after)
	c.noteLayout(r, after, p)
	c.mu.history.note(old, s, r.ID, p)
	return s, nil
}

// Snapshot is the catalog at one Position. It is immutable.
type Snapshot struct {
	subscriptions map[delta.RelationID]*Subscription

	byName           persistentMap[qualifiedName, *Relation]
	byID             relationSet
	byTopic          persistentMap[log.TopicID, *Relation]
	byConstraintName persistentMap[qualifiedName, relationSet] // the relations that have an index or a constraint of each name
	byUse            persistentMap[use, relationSet]           // the relations whose definitions use each object or feature
	namespaces       map[qualifiedName]*Namespace              // keyed by names whose relation field is empty
	databases        map[delta.RelationID]*Database
	types            map[delta.RelationID]*UserType
	enums            Enums
	defaults         map[delta.RelationID]*DefaultACL
	builtins         map[delta.RelationID]*BuiltinACL
	versions         persistentMap[delta.RelationID, uint64]
	nextID           delta.RelationID
	// partials and shardedPartials are the ids of the two tables in which shards exchange the partial results of views, or 0.
	partials, shardedPartials delta.RelationID
	position, refiltered      log.Position
	prunes                    int
	compile                   func(*Relation) (Program, error)
	// database is the database in which names are resolved. If scoped is set, lists contain only that database's objects: see In.
	database delta.RelationID
	scoped   bool
	cache    *derivedCache

	publications map[delta.RelationID]*Publication
	members      map[delta.RelationID]*Member

	// builtinTriggers is set once a relation has had a trigger that needs no routine.
	builtinTriggers bool

	acrossRoutines *sync.Map // like cache, but passed on to the next snapshot if that only creates a routine or changes its body

	routines  persistentMap[delta.RelationID, *Routine]
	overloads persistentMap[qualifiedName, []*Routine]
	// successors maps a relation to the relation that Replaces it.
	successors persistentMap[delta.RelationID, delta.RelationID]
}

type qualifiedName struct {
	database         delta.RelationID
	schema, relation string
}

func (s *Snapshot) clone() *Snapshot {
	n := *s
	n.namespaces, n.databases = maps.Clone(s.namespaces), maps.Clone(s.databases)
	n.cache, n.acrossRoutines = &derivedCache{}, &sync.Map{}
	return &n
}

// With returns the snapshot after one more record; s itself when that version of the object is in it already.
func (s *Snapshot) With(r *Record) (*Snapshot, error) {
	if r.Prune != nil {
		return s.withPrune(r.Prune), nil
	}
	if prev, ok := s.versions.get(r.ID); ok && r.Version <= prev {
		return s, nil
	}
	n := s.clone()
	n.versions.set(r.ID, r.Version)
	if r.Type != nil { // a type's OID is random, so it does not advance the next id
		n.applyType(r)
		return n, nil
	}
	n.reserveIDs(r)
	switch {
	case r.Routine != nil:
		n.applyRoutine(s, r)
	case r.Defaults != nil:
		n.defaults = withRecordApplied(s.defaults, r, r.Defaults)
	case r.Builtin != nil:
		n.builtins = withRecordApplied(s.builtins, r, r.Builtin)
	case r.Database != nil && r.Dropped:
		delete(n.databases, r.ID)
	case r.Database != nil:
		if n.databases == nil {
			n.databases = map[delta.RelationID]*Database{}
		}
		n.databases[r.ID] = r.Database
	case r.Publication != nil:
		n.publications = withRecordApplied(s.publications, r, r.Publication)
	case r.Member != nil:
		n.members = withRecordApplied(s.members, r, r.Member)
	case r.Subscription != nil:
		n.subscriptions = withRecordApplied(s.subscriptions, r, r.Subscription)
	case r.Namespace != nil:
		n.applyNamespace(r)
	case r.Dropped:
		n.replaceParts(n.byID.at(r.ID), nil)
		n.remove(n.byID.at(r.ID))
	case r.Relation != nil:
		after := r.Relation
		after.Version, after.Since = r.Version, log.Position{}
		if r.Topic != nil {
			id, err := ParseTopicID(r.Topic.ID)
			if err != nil {
				return s, err
			}
			after.Topic, after.Partitions = id, r.Topic.Partitions
		}
		if err := s.Prepare(after); err != nil {
			return s, err
		}
		n.replaceParts(n.byID.at(r.ID), after)
		n.remove(n.byID.at(r.ID))
		n.put(after)
		if after.Replaces != 0 && after.Replaces != r.ID {
			n.successors.set(after.Replaces, r.ID)
		}
	}
	return n, nil
}

// Prepare binds a definition that is not yet part of a snapshot to the snapshot's enums, and compiles the expressions of its indexes.
func (s *Snapshot) Prepare(r *Relation) (err error) {
	s.Enums().BindRelation(r)
	if len(r.Exprs) == 0 || r.Program != nil {
		return nil
	}
	if s.compile == nil {
		return errs.New(errs.Internal, "the indexes of %q have expressions, and nothing compiles them", r.Name)
	}
	r.Program, err = s.compile(r)
	return err
}

func (s *Snapshot) put(r *Relation) {
	s.builtinTriggers = s.builtinTriggers || slices.ContainsFunc(r.Triggers, func(t TriggerDef) bool { return t.Function == SuppressUpdates })
	s.byID.add(r)
	s.editUses(r, func(set *relationSet) { set.add(r) })
	if !r.Internal() {
		s.byName.set(r.key(), r)
		s.editConstraintNames(r, func(set *relationSet) { set.add(r) })
	} else if r.TopicName == ShardedPartialsTopic {
		s.shardedPartials = r.ID
	} else if r.Kind == Table {
		s.partials = r.ID
	}
	// A Rejected relation shares the topic of its table or stream, and ByTopic must return that table or stream.
	if !r.Topic.IsZero() && r.Kind != Rejected {
		s.byTopic.set(r.Topic, r)
	}
}

func (s *Snapshot) remove(r *Relation) {
	if r == nil {
		return
	}
	s.byID.delete(r.ID)
	s.editUses(r, func(set *relationSet) { set.delete(r.ID) })
	s.editConstraintNames(r, func(set *relationSet) { set.delete(r.ID) })
	if s.byName.at(r.key()) == r {
		s.byName.delete(r.key())
	}
	if s.byTopic.at(r.Topic) == r {
		s.byTopic.delete(r.Topic)
	}
}

// reserveIDs keeps every id that a record names from being assigned again.
func (s *Snapshot) reserveIDs(r *Record) {
	ids := []delta.RelationID{r.ID}
	if rel := r.Relation; rel != nil {
		ids = append(ids, rel.KeyID)
		if rel.Events != nil {
			ids = append(ids, rel.Events.IndexIDs()...)
		}
		for _, x := range rel.Indexes {
			ids = append(ids, x.ID)
		}
		for _, x := range rel.Checks {
			ids = append(ids, x.ID)
		}
		for _, x := range rel.ForeignKeys {
			ids = append(ids, x.ID)
		}
		for _, x := range rel.Triggers {
			ids = append(ids, x.ID)
		}
		for _, x := range rel.Policies {
			ids = append(ids, x.ID)
		}
	}
	for _, id := range ids {
		if !IsTemporary(id) {
			s.nextID = max(s.nextID, id+1)
		}
	}
}

// Position returns the Position of the last record applied.
func (s *Snapshot) Position() log.Position { return s.position }

// NextID returns the first id that was never used. A writer of the catalog takes ids from here while it holds the DDL lock.
func (s *Snapshot) NextID() delta.RelationID { return s.nextID }

// Version returns the last version of an object, even if it was dropped. It is 0 for an object that never existed or has been pruned.
func (s *Snapshot) Version(id delta.RelationID) uint64 { return s.versions.at(id) }

// Lookup finds a relation by schema and name.
func (s *Snapshot) Lookup(schema, relation string) (*Relation, bool) {
	r, ok := s.byName.get(nameIn(s.database, schema, relation))
	if !ok && schema == RejectedSchema {
		for _, r := range s.Relations() {
			if r.Kind == Rejected && r.Name == relation {
				return r, true
			}
		}
	}
	return r, ok
}

// RejectedSchema is the schema in which the system catalogs show the relations of rejected records. Clients leave out schemas whose names
// begin with pg_ when they list or dump users' objects. Such a relation can also be found in its table's schema.
const RejectedSchema = "pg_rejected"

// ByID finds a relation by its id.
func (s *Snapshot) ByID(id delta.RelationID) (*Relation, bool) {
	r, ok := s.byID.get(id)
	return r, ok
}

// ByTopic finds the relation that a topic's records belong to.
func (s *Snapshot) ByTopic(id log.TopicID) (*Relation, bool) {
	r, ok := s.byTopic.get(id)
	return r, ok
}

// RejectedOf finds the Rejected relation of a table or stream.
func (s *Snapshot) RejectedOf(id delta.RelationID) (*Relation, bool) {
	r, ok := s.byID.get(id)
	if !ok {
		return nil, false
	}
	r, ok = s.byName.get(nameIn(r.Database, r.Schema, r.Name+RejectedSuffix))
	return r, ok
}

// RejectedSuffix ends the name of a Rejected relation.
const RejectedSuffix = "__rejected"

// Relations lists all relations by id, system ones included.
func (s *Snapshot) Relations() []*Relation {
	return slices.DeleteFunc(s.WithInternal(), s.isUnlisted)
}

func (s *Snapshot) isUnlisted(r *Relation) bool {
	inOtherDatabase := s.scoped && r.Database != s.database && r.Kind != System
	return r.Internal() || inOtherDatabase
}

func sortByID(rs []*Relation) {
	slices.SortFunc(rs, func(a, b *Relation) int { return int(int64(a.ID) - int64(b.ID)) })
}

// System returns an error if the relation is a system catalog, which users may not write.
func (r *Relation) System() error {
	if r.Kind == System {
		return errs.SQL(codes.InsufficientPrivilege, "permission denied: %q is a system catalog", r.Name)
	}
	return nil
}
