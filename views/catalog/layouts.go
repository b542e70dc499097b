package catalog

import (
	"maps"
	"reflect"
	"slices"

	"github.com/miracledb/miracledb/log"
)

// Layout is one version of the definition of a table or keyed stream. It decodes the records that take effect at From or later, until
// the next layout. The catalog keeps earlier layouts because the topic may still have records that were written under them.
type Layout struct {
	*Relation
	From log.Position
	// declares marks the layout with which a relation was created over the topic, as opposed to altered or rewritten. That layout also
	// decodes the records that the topic already had.
	declares bool
}

// ReadsAlike reports whether two definitions give every record the same meaning.
func (r *Relation) ReadsAlike(other *Relation) bool {
	return reflect.DeepEqual(r.Columns, other.Columns) && slices.Equal(r.Key, other.Key) && slices.Equal(r.Checks, other.Checks) &&
		maps.Equal(r.Options, other.Options) && r.CanonicalKeys == other.CanonicalKeys && r.Mapping == other.Mapping
}

// noteLayout adds the definition rel, which the record r has made at a Position, to the layouts of its topic, unless it decodes records as
// the last layout does. rel may be nil. The caller holds mu.
func (c *Catalog) noteLayout(r *Record, rel *Relation, at log.Position) {
	if r.Topic != nil && r.Topic.Dropped {
		id, _ := ParseTopicID(r.Topic.ID) // the log has checked it
		delete(c.mu.layouts, id)
	}
	hasLayouts := rel != nil && (rel.Kind == Table || rel.Events != nil)
	if !hasLayouts {
		return
	}
	if c.mu.layouts == nil {
		c.mu.layouts = map[log.TopicID][]Layout{}
	}
	list := c.mu.layouts[rel.Topic]
	continues := len(list) > 0 && list[len(list)-1].ID == rel.ID
	if !continues || r.Type != nil || !rel.ReadsAlike(list[len(list)-1].Relation) {
		c.mu.layouts[rel.Topic] = append(list, Layout{Relation: rel, From: at, declares: !continues && rel.Replaces == 0})
	}
}

// Layouts returns the layouts of rel from its creation through all its alterations and rewrites, oldest first. It omits those of other
// relations that were created over the same topic. The caller must not change the list, because the catalog shares it.
func (c *Catalog) Layouts(rel *Relation) []Layout {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.mu.layouts[rel.Topic]
	first := slices.IndexFunc(list, func(l Layout) bool { return l.ID == rel.ID })
	if first < 0 && rel.Replaces != 0 { // an open transaction has rewritten the table
		first = len(list) - 1
	}
	if first < 0 {
		return []Layout{{Relation: rel}}
	}
	end := first + 1
	for end < len(list) && !list[end].declares {
		end++
	}
	for first > 0 && !list[first].declares {
		first--
	}
	return list[first:end:end]
}

// KeyEraOf returns the KeyEra for a relation that is being created over an existing topic. The era is a counter that is hashed into the
// digests of erased keys. The relation keeps the era of the topic's last layout if their key columns have the same names. Otherwise it gets
// the next era, so that earlier erasures do not match keys that may now identify other rows.
func (c *Catalog) KeyEraOf(rel *Relation) uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.mu.layouts[rel.Topic]
	if len(list) == 0 {
		return 0
	}
	last := list[len(list)-1]
	if slices.EqualFunc(last.ErasableKey(), rel.ErasableKey(), func(a, b int) bool { return last.Columns[a].Name == rel.Columns[b].Name }) {
		return last.KeyEra
	}
	return last.KeyEra + 1
}
