package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
)

// Collector finds the dropped objects whose records no replay of the log needs, so that they can be pruned from the catalog's topic. It
// works like a tracing garbage collector. A replay reads each record under the definitions of its time, so an existing object needs all its
// own versions, and every object that those versions refer to.
//
// References are found by words. An object's mentions are all words in its records. Another object is referenced if one of those words is
// among its keys, such as its id, or among its names. A name counts only while both objects existed, because names are used again.
type Collector struct {
	objects map[delta.RelationID]*object
	// topics has the hash of the id of each topic that exists.
	topics map[wordHash]bool
	// offset is where the next read begins, and records counts the records read so far.
	offset, records int64
}

// object summarizes all records of one id.
type object struct {
	id delta.RelationID
	// parts are the ids that it has used for the internal views (parts) of a view over shards.
	parts []delta.RelationID
	// firstRecord and lastRecord are the numbers of its first and last record, and at is the Position of the last.
	firstRecord, lastRecord int64
	at                      log.Position
	exists                  bool
	// inputs are the relations that its queries have read. expires says that it has had a retention.
	inputs  []delta.RelationID
	expires bool
	links
}

// NewCollector returns a Collector that has read nothing.
func NewCollector() *Collector {
	return &Collector{objects: map[delta.RelationID]*object{}, topics: map[wordHash]bool{}}
}

// Read takes in the records that the catalog's topic has got since the last call. After an error the Collector must not be used.
func (c *Collector) Read(ctx context.Context, l log.Log) error {
	reader := FollowTopic(ctx, l, c.offset)
	for reader.Next(ctx) {
		at, err := reader.Position()
		if err != nil {
			return err
		}
		for _, r := range reader.Records {
			if err := c.add(r, at); err != nil {
				return err
			}
		}
	}
	c.offset = reader.Offset()
	return reader.Err()
}

func (c *Collector) add(r *Record, at log.Position) error {
	if r.Prune != nil {
		for _, id := range r.Prune.IDs {
			delete(c.objects, id)
		}
	}
	if r.Prune != nil || r.Count != nil { // Neither a pruning nor the value of a sequence is a version of an object.
		return nil
	}
	c.records++
	o := c.objects[r.ID]
	if o == nil {
		o = &object{id: r.ID, firstRecord: c.records}
		c.objects[r.ID] = o
	}
	o.lastRecord, o.at = c.records, at
	o.parts = union(o.parts, partIDs(r.Relation))
	// A record that has only a topic does not make its id exist. Find keeps it for as long as that topic exists.
	hasOnlyTopic := r.Topic != nil && r.Relation == nil && !r.Dropped
	if !hasOnlyTopic {
		o.exists = !r.Dropped
	}
	if r.Topic != nil && r.Topic.Dropped {
		delete(c.topics, wordOf(r.Topic.ID))
	} else if r.Topic != nil {
		c.topics[wordOf(r.Topic.ID)] = true
	}
	if rel := r.Relation; rel != nil {
		o.inputs = union(o.inputs, rel.DependsOn)
		o.expires = o.expires || rel.Retention > 0
	}
	return o.links.add(r, c.withoutPredecessor(r))
}

// withoutPredecessor returns r without its references to the relations whose place it has taken, as far as it does not need them. An OID
// needs no record, and a materialized view whose rows follow from its inputs alone does not need the view that it has replaced.
func (c *Collector) withoutPredecessor(r *Record) *Record {
	rel := r.Relation
	if rel == nil {
		return r
	}
	alone := *r
	alone.Relation = new(*rel)
	alone.Relation.InheritedOID = 0
	dependsOnPast := rel.KeepsRows || rel.AppendOnly || rel.Final || rel.Temporal
	if rel.Kind == MaterializedView && !dependsOnPast && !c.readsExpiring(rel.Replaces, map[*object]bool{}) {
		alone.Relation.Replaces = 0
	}
	return &alone
}

// readsExpiring reports whether a relation, or any relation that it was computed from, has had a retention.
func (c *Collector) readsExpiring(id delta.RelationID, seen map[*object]bool) bool {
	o := c.objects[id]
	if o == nil || seen[o] {
		return false
	}
	seen[o] = true
	return o.expires || slices.ContainsFunc(o.inputs, func(input delta.RelationID) bool { return c.readsExpiring(input, seen) })
}

// Find returns the ids of objects that were dropped by the Position until, and that no other object needs. It stops once it has enough ids.
func (c *Collector) Find(until log.Position, enough int) (ids []delta.RelationID) {
	m := markPhase{marked: map[*object]bool{}, byKey: map[wordHash][]*object{}, byName: map[wordHash][]*object{}}
	var roots []*object
	newestFirst := slices.SortedFunc(maps.Values(c.objects), func(a, b *object) int { return cmp.Compare(b.lastRecord, a.lastRecord) })
	for _, o := range newestFirst {
		// Without its records, a dropped built-in object would come back.
		if o.exists || until.Less(o.at) || o.id < FirstID || slices.ContainsFunc(o.keys, func(w wordHash) bool { return c.topics[w] }) {
			roots = append(roots, o)
		} else {
			m.index(o)
		}
	}
	m.markReachable(roots...)
	// All unmarked objects are garbage, but only some may be pruned now, and the rest must not refer to those. Each group is an object with the
	// garbage that it needs and that no earlier group has. So no group refers to a later one, and whole groups are taken from the end.
	var groups [][]*object
	for _, o := range newestFirst {
		groups = append(groups, m.markReachable(o))
	}
	for _, group := range slices.Backward(groups) {
		if len(ids) >= enough {
			break
		}
		for _, o := range group {
			ids = append(append(ids, o.id), o.parts...)
		}
	}
	slices.Sort(ids)
	return ids
}

// markPhase is the state of Find's search for the dropped objects that are still referenced.
type markPhase struct {
	marked        map[*object]bool
	byKey, byName map[wordHash][]*object
}

func (m *markPhase) index(o *object) {
	for _, w := range o.keys {
		m.byKey[w] = append(m.byKey[w], o)
	}
	for _, w := range o.names {
		m.byName[w] = append(m.byName[w], o)
	}
}

// markReachable marks some objects and all that they need, and returns those that were not marked before.
func (m *markPhase) markReachable(from ...*object) (reached []*object) {
	mark := func(objects ...*object) {
		for _, o := range objects {
			if !m.marked[o] {
				m.marked[o] = true
				reached = append(reached, o)
			}
		}
	}
	mark(from...)
	for i := 0; i < len(reached); i++ {
		o := reached[i]
		for _, w := range o.mentions {
			mark(m.byKey[w]...)
			delete(m.byKey, w)
			for _, named := range m.byName[w] {
				existedTogether := o.firstRecord < named.lastRecord && (o.exists || named.firstRecord < o.lastRecord)
				if existedTogether {
					mark(named)
				}
			}
		}
	}
	return reached
}
