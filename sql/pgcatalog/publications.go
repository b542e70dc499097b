package pgcatalog

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/views/catalog"
)

// publicationColumns defines miracledb_publications in the form of columns.txt.
const publicationColumns = `15420 pg_catalog.miracledb_publications v
 name name
 state text
 topic text
 format text
 position text
 lag_seconds double precision
 changes bigint
 webhook text
 delivered bigint
 dead_letters bigint
 pending bigint
 error text
 options text[]
 waiting_dead_letters bigint
 skipped bigint
`

// Publications is a Session that knows what the publications are doing.
type Publications interface {
	PublicationStatus(*catalog.Publication) PublicationStatus
}

// PublicationStatus is the changing part of a row of miracledb_publications.
type PublicationStatus struct {
	// State is inactive, disabled, copying, streaming or failing.
	State string
	// Position is the one up to which all changes are in the topics.
	Position delta.Position
	// Lag is the age of the first append after Position.
	Lag time.Duration
	// Changes counts what was written to topics. Delivered and Dead count what the webhook took and what became dead letters, Pending the records before it.
	Changes, Delivered, Dead, Pending int64
	// Unsettled are the dead letters that were neither replayed nor discarded.
	Unsettled int64
	// Skipped counts the rows that on_fault = 'skip' has left out.
	Skipped int64
	Error   string
}

func pgPublication(c *scan) {
	for _, p := range c.snapshot.Publications() {
		c.add(fields{"oid": num(p.ID), "pubname": text(p.Name), "pubowner": num(p.OwnerID()), "puballtables": boolean(p.AllTables),
			"pubinsert": boolean(p.Publishes("insert")), "pubupdate": boolean(p.Publishes("update")), "pubdelete": boolean(p.Publishes("delete")),
			"pubtruncate": boolean(p.Publishes("truncate")), "pubviaroot": boolean(p.Is("publish_via_partition_root"))})
	}
}

func pgPublicationRel(c *scan) {
	d := c.describer()
	for _, p := range c.snapshot.Publications() {
		for _, m := range c.snapshot.PublishedBy(p) {
			r, ok := c.snapshot.ByID(m.Published())
			if !ok || p.AllTables {
				continue
			}
			f := fields{"oid": num(m.ID), "prpubid": num(p.ID), "prrelid": num(r.OID())}
			f["prattrs"], f["prqual"] = d.selection(p, r)
			c.add(f)
		}
	}
}

// showsAsTable reports whether pg_class shows a published view as a table. It does to Debezium, whose snapshot reads nothing else, so that
// its consumers would lack the view's rows until they change.
func (c *scan) showsAsTable(r *catalog.Relation) bool {
	if r.Kind != catalog.View && r.Kind != catalog.MaterializedView || !strings.HasPrefix(c.session.Settings().Value("application_name"), "Debezium") {
		return false
	}
	return len(c.snapshot.Members(func(m *catalog.Member) bool { return m.Published() == r.ID })) > 0
}

// selection returns the column list and the row filter of a published relation. Each may be NULL.
func (d *describer) selection(p *catalog.Publication, r *catalog.Relation) (columns, filter row.Value) {
	s := cmp.Or(p.Selections[r.ID], &catalog.Selection{})
	if s.Columns != nil {
		columns = numbers(attnums(r, s.Columns))
	}
	if s.Where != "" {
		filter = d.expression(filterText(d.snapshot, s, r), r, row.Type{}).tree()
	}
	return columns, filter
}

var publicationFunctions = map[string]function{
	"pg_get_publication_tables": func(d *describer, args []row.Value) (row.Value, error) {
		p := d.snapshot.Publication(args[0].Str())
		if p == nil {
			return row.Null, errs.SQL(codes.UndefinedObject, "publication %q does not exist", args[0].Str())
		}
		var tables []row.Value
		for _, m := range d.snapshot.PublishedBy(p) {
			if r, ok := d.snapshot.ByID(m.Published()); ok {
				columns, filter := d.selection(p, r)
				tables = append(tables, row.NewList([]row.Value{num(r.OID()), columns, filter}))
			}
		}
		return row.NewList(tables), nil
	},
}

func pgPublicationTables(c *scan) {
	d := c.describer()
	for _, p := range c.snapshot.Publications() {
		for _, m := range c.snapshot.PublishedBy(p) {
			r, ok := c.snapshot.ByID(m.Published())
			if !ok {
				continue
			}
			s := cmp.Or(p.Selections[r.ID], &catalog.Selection{})
			var columns []string
			for i, col := range r.Columns {
				if !col.Hidden && (s.Columns == nil || slices.Contains(s.Columns, i)) {
					columns = append(columns, col.Name)
				}
			}
			f := fields{"pubname": text(p.Name), "schemaname": text(r.Schema), "tablename": text(r.Name), "attnames": texts(columns)}
			if s.Where != "" {
				f["rowfilter"] = text(d.expression(filterText(c.snapshot, s, r), r, row.Type{}).plain)
			}
			c.add(f)
		}
	}
}

// filterText returns a row filter with the names that its columns have now.
func filterText(snap *catalog.Snapshot, s *catalog.Selection, r *catalog.Relation) string {
	where, then := s.Where, s.Scope(r)
	b, err := bind.Text{Part: bind.CheckPart, SQL: &where, Of: then}.Bind(snap)
	if err == nil {
		where, err = bind.Change{Old: then, New: r, Before: snap, After: snap}.Follow(b)
	}
	if err != nil {
		return s.Where
	}
	return where
}

func miracledbPublications(c *scan) {
	running, ok := c.session.(Publications)
	if !ok {
		return
	}
	for _, p := range c.snapshot.Publications() {
		var options []string
		for _, name := range slices.Sorted(maps.Keys(p.Options)) {
			options = append(options, name+"="+p.Options[name])
		}
		s := running.PublicationStatus(p)
		f := fields{"name": text(p.Name), "state": text(s.State), "topic": some(p.Option("topic")), "format": text(p.Option("format")),
			"position": text(s.Position.String()), "lag_seconds": row.NewFloat(s.Lag.Seconds()), "changes": num(s.Changes), "options": texts(options),
			"skipped": num(s.Skipped)}
		if p.Endpoint != "" {
			f["webhook"], f["delivered"], f["dead_letters"], f["pending"] = text(p.Option("webhook")), num(s.Delivered), num(s.Dead), num(s.Pending)
			f["waiting_dead_letters"] = num(s.Unsettled)
		}
		if c.who().SeesStatistics(c.roles().ByName(c.roles().Name(p.OwnerID()))) {
			f["error"] = some(s.Error)
		}
		c.add(f)
	}
}
