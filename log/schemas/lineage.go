package schemas

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/log"
)

// lineage lists the versions that a subject has had, in the order of their registration. It only grows. A subject that is registered
// again after all its versions were deleted begins another one.
type lineage []registration

type registration struct {
	content *Content
	at      log.Position
}

// membership is a lineage that contains a schema, with the append that added the schema to it.
type membership struct {
	lineage *lineage
	at      log.Position
}

// descend adds c, which is about to become a version of x, to the lineage of x.
func (x *subject) descend(c *Content, at log.Position) {
	member := func(m membership) bool { return m.lineage == x.lineage }
	if slices.ContainsFunc(c.memberships, member) {
		return // a deletion repeats the version's record
	}
	if x.lineage == nil || !slices.ContainsFunc(x.versions, func(v *Version) bool { return !v.Deleted }) {
		x.lineage = &lineage{}
	}
	*x.lineage = append(*x.lineage, registration{c, at})
	c.memberships = append(c.memberships, membership{x.lineage, at})
}

// Relatives returns the other schemas that were versions of a subject together with c before the append at a Position (zero: by now). The
// answer for a Position never changes.
func (s *Store) Relatives(ctx context.Context, c *Content, before log.Position) (relatives []*Content, err error) {
	_, done, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	known := func(at log.Position) bool { return before.IsZero() || at.Less(before) }
	seen := map[*Content]bool{c: true}
	for _, m := range c.memberships {
		for _, r := range *m.lineage {
			if known(m.at) && known(r.at) && !seen[r.content] && r.content.Type == c.Type {
				seen[r.content], relatives = true, append(relatives, r.content)
			}
		}
	}
	return relatives, nil
}
