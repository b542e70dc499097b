package schemachange

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// exportOptions belong to format = 'iceberg' alone.
var exportOptions = []string{"namespace", "commit_every", "on_unsupported", "partition_by", "take_over"}

var validNamespace = regexp.MustCompile(`^[\pL\pN_-]{1,63}(\.[\pL\pN_-]{1,63}){0,7}$`)

// defineExport checks and completes the options of a publication to Iceberg. given are the options that the statement names.
func (d *definer) defineExport(p *catalog.Publication, given map[string]string) error {
	if !p.Exports() {
		for _, name := range exportOptions {
			if given[name] != "" {
				return errs.SQL(codes.InvalidParameterValue, "parameter %q needs format = 'iceberg'", name)
			}
			delete(p.Options, name)
		}
		return nil
	}
	defaults := &catalog.Publication{}
	for _, name := range slices.Sorted(maps.Keys(p.Options)) {
		isGeneral := name == "format" || name == "enabled" || name == "publish_via_partition_root"
		if isGeneral || slices.Contains(exportOptions, name) {
			continue
		}
		if p.Option(name) != defaults.Option(name) {
			return errs.SQL(codes.InvalidParameterValue, "parameter %q cannot be used with format = 'iceberg'", name)
		}
	}
	if p.Options["namespace"] = cmp.Or(p.Options["namespace"], icebergName(p.Name)); !validNamespace.MatchString(p.Options["namespace"]) {
		return errs.SQL(codes.InvalidParameterValue, "invalid Iceberg namespace %.300q", p.Options["namespace"]).
			WithHint("Use up to 63 letters, digits, '_' and '-', and '.' between levels.")
	}
	return d.s.db.o.Publisher.CheckExport(p, p.Is("enabled") && given["format"]+given["enabled"] != "")
}

// icebergName keeps to what all catalogs and engines accept without quotes.
func icebergName(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return '_'
	}, name)
}

// aimExport gives a new member its Iceberg table.
func (d *definer) aimExport(p *catalog.Publication, m *catalog.Member, r *catalog.Relation) error {
	if err := checkExportedNames(r); err != nil {
		return err
	}
	name := r.Name
	if r.Schema != "public" {
		name = r.Schema + "_" + name
	}
	if by := p.Option("partition_by"); by != "" && by != "none" && r.OnlyAdds() && r.EventTime() < 0 {
		d.s.warn(codes.Warning, "the Iceberg table of %q is not partitioned, because the relation has no event_time", r.Name)
	}
	m.Table, m.Origin, m.Copy = p.Option("namespace")+"."+icebergName(name), r.ID, true
	if len(d.s.snapshot().Members(func(o *catalog.Member) bool { return strings.EqualFold(o.Table, m.Table) })) > 0 {
		return errs.SQL(codes.DuplicateRelation, "cannot export %q: another relation or publication already writes Iceberg table %s", r.Name, m.Table).
			WithHint("Use another namespace, or drop the other relation from its publication. A renamed relation keeps its Iceberg table.")
	}
	return nil
}

// checkExportedNames refuses names that differ only by case, because Spark, Trino and DuckDB take them for one.
func checkExportedNames(r *catalog.Relation) error {
	var columns []row.Field
	for _, c := range r.Columns {
		if !c.Hidden {
			columns = append(columns, row.Field{Name: c.Name, Type: c.Type})
		}
	}
	if first, second := findAlikeNames(columns); first != "" {
		return errs.SQL(codes.DuplicateColumn, "cannot export %q to Iceberg: the names %q and %q differ only by case", r.Name, first, second).
			WithHint("Rename one of them, or export a materialized view with other names.")
	}
	return nil
}

func findAlikeNames(fields []row.Field) (first, second string) {
	seen := map[string]string{}
	for _, f := range fields {
		folded := strings.ToLower(f.Name)
		if other, ok := seen[folded]; ok && other != f.Name {
			return other, f.Name
		}
		seen[folded] = f.Name
		attributes, _ := f.Type.Fields()
		if first, second = findAlikeNames(attributes); first != "" {
			return first, second
		}
	}
	return "", ""
}

// keepsExportedNames is checkExportedNames for a relation that a statement has changed. An export that had such names before goes on.
func keepsExportedNames(before *catalog.Snapshot, m *catalog.Member, r *catalog.Relation) error {
	for _, former := range before.Members(func(o *catalog.Member) bool { return o.Table == m.Table }) {
		if was, ok := before.ByID(former.Relation); ok && checkExportedNames(was) != nil {
			return nil
		}
	}
	return checkExportedNames(r)
}

// passExport lets the successor of a relation replace the rows of its Iceberg table.
func (d *definer) passExport(p *catalog.Publication, m *catalog.Member, old, successor *catalog.Relation) error {
	if old.OnlyAdds() && old.Expires() {
		return errs.SQL(codes.DependentObjectsStillExist, "cannot rewrite stream %q because Iceberg table %s may have rows that have expired here", old.Name, m.Table).
			WithHint("Drop it from publication %q first, and export it to another namespace afterwards.", p.Name)
	}
	if err := d.dropMembers(forgiven, m); err != nil {
		return err
	}
	next := &catalog.Member{ID: d.id(), Publication: p.ID, Relation: successor.ID, Table: m.Table, Origin: m.Origin, Copy: true}
	return d.add(&catalog.Record{ID: next.ID, Member: next})
}
