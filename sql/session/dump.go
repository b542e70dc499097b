package session

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A dump has no hidden columns, and its reload gives every event another place and time. So pg_dump gets no rows of a stream if a definition
// reads those, or if the rows would not give its views again. Nor does it get those of a stream of lines, which it could not reload.

const backupHint = "Use miracledb backup, or leave the rows out with --exclude-table-data."

// checkDump fails with 0A000 if a statement of pg_dump reads the rows of such a stream. pg_dump uses COPY, or a cursor with --inserts.
func (s *Session) checkDump(ctx context.Context, statement plan.Statement) (err error) {
	var query plan.Node
	switch st := statement.(type) {
	case *plan.Copy:
		query = st.Query
	case *plan.DeclareCursor:
		query = st.Query
	}
	// The application's name can be overridden, but pg_dump always turns synchronized scans off.
	if query == nil || !s.inReadOnly() || s.settings.Value("application_name") != "pg_dump" && s.settings.Value("synchronize_seqscans") != "off" {
		return nil
	}
	plan.EachNode(query, func(n plan.Node) {
		scan, ok := n.(*plan.Scan)
		if !ok || scan.Relation.Kind != catalog.Stream {
			return
		}
		if format := scan.Relation.Options["format"]; format == "csv" || format == "text" {
			err = errs.SQL(codes.FeatureNotSupported, "cannot dump the rows of stream %q, because SQL cannot write its records of %s", scan.Relation.Name, format).
				WithHint(backupHint)
		} else if reader, column := findPlaceReader(s.snapshot(), scan.Relation); reader != nil {
			err = errs.SQL(codes.FeatureNotSupported, "cannot dump the rows of stream %q, because %q depends on their %s", scan.Relation.Name, reader.Name, column).
				WithDetail("A dump lacks that column, and a reload would give it other values.").
				WithHint(backupHint)
		} else if view, why := s.changer.FindUnreloadable(ctx, scan.Relation, s.db.o.Circuits.Status); view != nil {
			err = errs.SQL(codes.FeatureNotSupported, "cannot dump the rows of stream %q, because %q %s", scan.Relation.Name, view.Name, why).
				WithDetail("A reload computes everything again from the dumped rows.").
				WithHint(backupHint)
		}
	})
	return err
}

// findPlaceReader returns a relation whose definition reads one of a stream's catalog.PlaceColumns, and that column. It returns nil for none.
func findPlaceReader(snap *catalog.Snapshot, stream *catalog.Relation) (reader *catalog.Relation, column string) {
	find := func(isRead func(column int) bool) string {
		for i, c := range stream.Columns {
			if c.Hidden && slices.ContainsFunc(catalog.PlaceColumns, func(place catalog.Column) bool { return place.Name == c.Name }) && isRead(i) {
				return c.Name
			}
		}
		return ""
	}
	if column := find(func(i int) bool { return i == stream.EventTime() }); column != "" {
		return stream, column
	}
	for _, r := range append(snap.Dependents(stream.ID), stream) {
		_, texts := bind.Texts(r)
		for _, text := range texts {
			bound, err := text.Bind(snap)
			if err != nil { // It computes nothing.
				continue
			}
			if column := find(func(i int) bool { return bound.Reads(stream, i) }); column != "" {
				return r, column
			}
		}
	}
	return nil, ""
}
