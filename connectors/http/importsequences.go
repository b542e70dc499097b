package http

import (
	"context"
	"fmt"
	"regexp"
	"strconv"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

// counter is a sequence that numbers an imported column. It must pass the imported values, or the next INSERT would repeat one.
type counter struct {
	sequence *catalog.Relation
	column   int // of the file
	// furthest is the last imported value in the sequence's direction; seen is false without one.
	furthest int64
	seen     bool
}

// nextval matches a default that is a sequence's next value, as the catalog stores it.
var nextval = regexp.MustCompile(`^nextval\('(\d+)'::regclass\)$`)

func (i *importing) counters() (out []*counter) {
	for n, c := range i.table.Columns {
		have := i.column(c.Name)
		if have == nil || row.KindOf(c.Type.OID) != row.KindInt {
			continue
		}
		var id delta.RelationID
		if m := nextval.FindStringSubmatch(have.Default); m != nil {
			oid, _ := strconv.ParseUint(m[1], 10, 32)
			id = delta.RelationID(oid)
		} else if len(have.Owns) > 0 {
			id = have.Owns[0]
		}
		if rel, ok := i.catalog.ByID(id); ok && rel.Sequence != nil {
			out = append(out, &counter{sequence: rel, column: n})
		}
	}
	return out
}

// beyond reports whether the sequence reaches a after b.
func (c *counter) beyond(a, b int64) bool {
	return a != b && a > b == (c.sequence.Sequence.Increment > 0)
}

func (c *counter) see(rows []row.Row) {
	for _, r := range rows {
		v, info := r[c.column], c.sequence.Sequence
		if !v.IsNull() && v.Int() >= info.Min && v.Int() <= info.Max && (!c.seen || c.beyond(v.Int(), c.furthest)) {
			c.furthest, c.seen = v.Int(), true
		}
	}
}

// advance moves the sequence forward if it has to, and returns a note for the user.
func (c *counter) advance(ctx context.Context, s sql.Session) (string, error) {
	if !c.seen {
		return "", nil
	}
	id, name := c.sequence.ID, c.sequence.Name
	may, err := firstRow(ctx, s, fmt.Sprintf("SELECT pg_catalog.has_sequence_privilege(%d::oid, 'SELECT') AND pg_catalog.has_sequence_privilege(%d::oid, 'UPDATE')", id, id))
	if err != nil || !may[0].Bool() {
		return fmt.Sprintf("sequence %s is not advanced to %d: that needs SELECT and UPDATE on it", name, c.furthest), err
	}
	state, err := firstRow(ctx, s, "SELECT last_value, is_called FROM "+sql.Quote(c.sequence.Schema)+"."+sql.Quote(name))
	if err != nil || c.beyond(state[0].Int(), c.furthest) || state[0].Int() == c.furthest && state[1].Bool() {
		return "", err
	}
	_, err = firstRow(ctx, s, fmt.Sprintf("SELECT pg_catalog.setval('%d'::regclass, '%d')", id, c.furthest))
	return fmt.Sprintf("sequence %s continues after %d", name, c.furthest), err
}
