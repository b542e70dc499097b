package live

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/parametric"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// leastUnused is how many unused events and keys a circuit may keep, however few are in use.
const leastUnused = 1000

// keySet tracks the keys of a keyed stream whose events a circuit has. The query reads only the keys that its arguments name, so the circuit
// gets a key's events together with the first result that needs them. A circuit cannot retract an event, so the events stay until it is built
// again.
type keySet struct {
	stream, table *catalog.Relation
	named         parametric.EventKeys
	keys          map[string]*keyUse // by their encoding
	// size counts the keys and their events, and unused counts those of them that no result needs.
	size, unused int64
	encoded      []byte
}

// keyUse counts the results that need a key. size is the number of the key's events, plus one for the key itself.
type keyUse struct{ results, size int64 }

func newKeySets(g *group) map[delta.RelationID]*keySet {
	sets := map[delta.RelationID]*keySet{}
	for _, rel := range g.plan.Relations {
		if named := g.eventKeys[rel.ID]; named != nil {
			sets[rel.ID] = &keySet{stream: rel, table: rel.AsTable(), named: named, keys: map[string]*keyUse{}}
		}
	}
	return sets
}

// find returns the use of a key, or nil. It leaves the key's encoding in s.encoded.
func (s *keySet) find(key row.Value) *keyUse {
	s.encoded = rows.KeyOf(s.encoded[:0], s.table, row.Row{key})
	return s.keys[string(s.encoded)]
}

// admits reports whether the circuit must get an event, and counts it if so.
func (s *keySet) admits(event row.Row) bool {
	use := s.find(event[s.stream.Events.Key])
	if use == nil {
		return false
	}
	use.size++
	s.size++
	if use.results == 0 {
		s.unused++
	}
	return true
}

// acquire notes the keys of a result, and returns those whose events the circuit lacks.
func (s *keySet) acquire(r *result) (missing []row.Value) {
	for _, key := range s.named.For(r.query.Arguments) {
		use := s.find(key)
		if use == nil {
			use = &keyUse{size: 1}
			s.keys[string(s.encoded)] = use
			s.size++
			missing = append(missing, key)
		} else if use.results == 0 {
			s.unused -= use.size
		}
		use.results++
	}
	return missing
}

func (s *keySet) release(r *result) {
	for _, key := range s.named.For(r.query.Arguments) {
		use := s.find(key)
		use.results--
		if use.results == 0 {
			s.unused += use.size
		}
	}
}

// wasteful reports whether most of the circuit's events belong to keys that no subscriber needs any more. Building the circuit again then
// costs less than it has cost to read the unused events.
func (c *circuit) wasteful() bool {
	for _, s := range c.keySets {
		if s.unused > max(s.size/2, leastUnused) {
			return true
		}
	}
	return false
}

// readKeys steps the circuit with the events that new results need. The circuit must be at the version v.
func (c *circuit) readKeys(ctx context.Context, v *version.Version, results []*result) error {
	for _, s := range c.keySets {
		piece := collector{rel: s.stream}
		flush := func() error {
			d := piece.take()
			if d.Len() == 0 {
				return nil
			}
			defer d.Release()
			return c.step(ctx, deltas{d.Relation: d}, c.program.Circuit.Position(), results)
		}
		var missing []row.Value
		for _, r := range results {
			missing = append(missing, s.acquire(r)...)
		}
		for _, key := range missing {
			err := c.group.stored(s.stream).Events(ctx, v, key, func(event row.Row) error {
				if s.admits(event) {
					piece.add(event, 1)
				}
				if piece.bytes < pieceBytes {
					return nil
				}
				return flush()
			})
			if err != nil {
				return err
			}
		}
		if err := flush(); err != nil {
			return err
		}
	}
	return nil
}
