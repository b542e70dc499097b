package schemachange

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Generated columns, indexes, the checks of produced records and publications are computed without a session, and all but the last without a
// clock. This file refuses the definitions whose results would differ from their session's. What a relation had before is
// exempt, so that a table of an earlier release can still be altered.

// ownSettings returns the settings in which the session differs from the defaults, of those that decide which day or time a value is.
func (s *Changer) ownSettings() expr.SettingSet {
	format := s.session.Format()
	return expr.Settings{Zone: format.Location, Dates: format.Dates}.Differences(expr.Settings{})
}

// checkSettings checks the generated columns, unique indexes and checks of a record. next is the catalog with that record.
func (d *definer) checkSettings(next *catalog.Snapshot, r *catalog.Record) error {
	if r.Dropped || !r.Relation.IsTableOrStream() {
		return nil
	}
	before := d.s.snapshot()
	rel, _ := next.ByID(r.ID)
	old, exists := before.ByID(r.ID)
	if !exists {
		old, exists = before.ByID(rel.Replaces)
	}
	if !exists && hasRecords(rel) {
		old, exists = before.ByTopic(rel.Topic)
	}
	if !exists {
		old = &catalog.Relation{}
	}
	for i := range rel.Columns {
		if read := d.settingsOfGenerated(next, rel, i); read != 0 && read&^d.settingsOfGenerated(before, old, i) != 0 {
			return errs.SQL(codes.InvalidObjectDefinition, "generation expression is not immutable").
				WithDetail("The value of column %q would depend on the session's settings or on today's date.", rel.Columns[i].Name).
				WithHint("Name the zone or the format, as in (t AT TIME ZONE 'UTC')::date. Give a time with time zone its offset as an interval.")
		}
	}
	for _, x := range rel.Indexes {
		was := slices.IndexFunc(old.Indexes, func(other catalog.Index) bool { return other.ID == x.ID || other.Name == x.Name })
		if read := d.settingsOfUnique(next, rel, x); read != 0 && (was < 0 || read&^d.settingsOfUnique(before, old, old.Indexes[was]) != 0) {
			return errs.SQL(codes.InvalidObjectDefinition, "functions in index expression must be marked IMMUTABLE").
				WithDetail("Which rows collide in %q would depend on the session's settings.", x.Name).
				WithHint("Name the zone or the format, as in (t AT TIME ZONE 'UTC')::date.")
		}
	}
	for _, check := range rel.Checks {
		if !hasRecords(rel) || !readsToday(next, rel, check) {
			continue
		}
		if !slices.ContainsFunc(old.Checks, func(c catalog.Check) bool { return c.ID == check.ID && readsToday(before, old, c) }) {
			return errs.SQL(codes.FeatureNotSupported, "check constraint %q cannot depend on the offset that a time zone has today", check.Name).
				WithDetail("Produced records are checked without a clock.").WithHint("Give a fixed offset, as in AT TIME ZONE interval '9 hours'.")
		}
	}
	return nil
}

// settingsOfGenerated returns the settings that a generated column must not read, but does. Its routines are declared immutable, so they
// count only for the clock, and for the settings that this session has changed.
func (d *definer) settingsOfGenerated(snap *catalog.Snapshot, rel *catalog.Relation, column int) (read expr.SettingSet) {
	if column >= len(rel.Columns) || rel.Columns[column].Generated == "" {
		return 0
	}
	e, err := bind.Generated(rel, column)
	if err != nil { // The writes of the table report it.
		return 0
	}
	return d.settingsOf(snap, rel.Columns[column].Generated, e)
}

// settingsOfUnique is settingsOfGenerated for an index. One that is not unique decides no result, because other sessions do without it.
func (d *definer) settingsOfUnique(snap *catalog.Snapshot, rel *catalog.Relation, x catalog.Index) (read expr.SettingSet) {
	for _, place := range append([]int{x.Where}, x.Columns...) {
		if x.Unique && place < 0 {
			read |= d.settingsOf(snap, rel.Exprs[-1-place].Text, plan.ProgramOf(rel).Exprs[-1-place])
		}
	}
	return read
}

func (d *definer) settingsOf(snap *catalog.Snapshot, text string, e expr.Expr) expr.SettingSet {
	read := settingsOfRoutines(snap, bind.Text{Part: bind.GeneratedPart, SQL: &text}) & (expr.Today | d.s.ownSettings())
	expr.Walk(e, func(e expr.Expr) bool {
		if dependsOnSession(e) {
			read |= expr.SettingsRead(e) &^ expr.OtherStyles // PostgreSQL takes the text of a float or a bytea for immutable.
		}
		return true
	})
	return read
}

// dependsOnSession reports whether the settings that the top node of a stored expression may read can change its value.
func dependsOnSession(e expr.Expr) bool {
	switch e := e.(type) {
	case *expr.Call:
		return e.Func.Routine == nil && e.Func.Volat != expr.Immutable
	case *expr.Cast:
		from := e.Arg.Type()
		isLiteral := from.OID == row.Unknown // It is stored in a form that all sessions read alike.
		return !isLiteral && !(from.HoldsRecords() && e.To.HoldsRecords()) && expr.HasUnstableCast(e)
	}
	return true
}

func readsToday(snap *catalog.Snapshot, rel *catalog.Relation, check catalog.Check) bool {
	read := settingsOfRoutines(snap, bind.Text{Part: bind.CheckPart, SQL: &check.Expr})
	if e, err := bind.AnalyzeExpr(check.Expr, rel); err == nil { // The writes of the table report an error.
		expr.Walk(e, func(e expr.Expr) bool {
			// Only a text can name a zone. Any other value is cast in the zone of the session, which has a clock, or in UTC.
			if cast, isCast := e.(*expr.Cast); !isCast || row.KindOf(row.ScalarOf(cast.Arg.Type().OID)) == row.KindText {
				read |= expr.SettingsRead(e)
			}
			return true
		})
	}
	return read.Has(expr.Today)
}

func settingsOfRoutines(snap *catalog.Snapshot, t bind.Text) (read expr.SettingSet) {
	for _, reach := range pinnedBy(snap, t) {
		read |= reach.Reads
	}
	return read
}

// checkPublishedSettings refuses a new published view or row filter that may give this session other results than it gives the publication.
func (s *Changer) checkPublishedSettings(r *Records) error {
	var read expr.SettingSet
	if r.Query != nil {
		read |= plan.SettingsRead(r.Query)
	}
	if r.Filter != nil {
		read |= expr.SettingsReadWithin(r.Filter)
	}
	if !read.Has(s.ownSettings()) || s.isPublishedAlready(r) {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "publication %q cannot evaluate %q with the session's TimeZone or DateStyle", r.Publication.Name, r.Relation.Name).
		WithDetail("A publication computes in UTC, and reads dates with the month first.").
		WithHint("Publish a materialized view, which keeps these settings, or name the zone in the expression. To accept UTC, SET TimeZone = UTC and DateStyle = MDY first.")
}

// isPublishedAlready reports whether the committed publication has the same view and the same row filter.
func (s *Changer) isPublishedAlready(r *Records) bool {
	committed := s.db.o.Catalog.Current().In(s.session.Database())
	p := committed.PublicationByID(r.Publication.ID)
	was, exists := committed.ByID(r.Relation.ID)
	if !exists {
		was, exists = committed.ByID(r.Relation.Replaces)
	}
	if p == nil || !exists || was.Kind == catalog.View && was.Query != r.Relation.Query {
		return false
	}
	filterOf := func(s *catalog.Selection) string {
		if s == nil {
			return ""
		}
		return s.Where
	}
	isMember := func(m *catalog.Member) bool { return m.Published() == was.ID }
	return slices.ContainsFunc(committed.MembersOf(p), isMember) && filterOf(p.Selections[was.ID]) == filterOf(r.Publication.Selections[r.Relation.ID])
}
