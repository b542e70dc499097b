package pgcatalog

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// defaultOf is a column's default or generation expression; empty for an identity column, which has none in PostgreSQL.
func (d *describer) defaultOf(r *catalog.Relation, c *catalog.Column) printed {
	if !hasDefault(c) {
		return printed{}
	}
	if c.Expression() == "" { // DEFAULT NULL over a domain
		name, ok := d.typeName(c.Type.OID)
		if !ok {
			name = expr.BaseName(c.Type)
		}
		return printed{"NULL::" + name, "NULL::" + name}
	}
	if bind.NextValue(c) != nil { // most defaults are these, and are stored as they are printed
		s := d.readable(c.Default)
		return printed{s, s}
	}
	return d.expression(c.Expression(), r, c.Type)
}

func (c *scan) describer() *describer { return &describer{session: c.session, snapshot: c.snapshot} }

// sequences are all of them, by id.
func (c *scan) sequences() (out []*catalog.Relation) {
	for _, r := range c.users() {
		if r.Kind == catalog.Sequence {
			out = append(out, r)
		}
	}
	return out
}

func pgSequence(c *scan) {
	for _, r := range c.sequences() {
		s := r.Sequence
		c.add(fields{"seqrelid": num(r.ID), "seqtypid": num(s.Type), "seqstart": num(s.Start), "seqincrement": num(s.Increment),
			"seqmax": num(s.Max), "seqmin": num(s.Min), "seqcache": num(s.Cache), "seqcycle": boolean(s.Cycle)})
	}
}

func pgSequences(c *scan) {
	for _, r := range c.sequences() {
		s := r.Sequence
		c.add(fields{"schemaname": text(r.Schema), "sequencename": text(r.Name), "sequenceowner": c.ownerName(r.OwnerID()), "data_type": num(s.Type),
			"start_value": num(s.Start), "min_value": num(s.Min), "max_value": num(s.Max), "increment_by": num(s.Increment),
			"cycle": boolean(s.Cycle), "cache_size": num(s.Cache), "last_value": c.session.LastValue(r)})
	}
}

func isSequences(c *scan) {
	for _, r := range c.sequences() {
		s := r.Sequence
		if owner, i, ok := c.snapshot.OwnerOf(r.ID); ok && owner.Columns[i].Identity != "" {
			continue // it is part of its column
		}
		f := c.typeFields(row.T(s.Type))
		c.add(fields{"sequence_catalog": c.here(), "sequence_schema": text(r.Schema), "sequence_name": text(r.Name),
			"data_type": f["data_type"], "numeric_precision": f["numeric_precision"], "numeric_precision_radix": num(2), "numeric_scale": num(0),
			"start_value": text(decimal(s.Start)), "minimum_value": text(decimal(s.Min)), "maximum_value": text(decimal(s.Max)),
			"increment": text(decimal(s.Increment)), "cycle_option": yesNo(s.Cycle)})
	}
}

// identityFields are what information_schema.columns says of an identity column.
func (c *scan) identityFields(col *catalog.Column, f fields) {
	f["is_identity"], f["identity_cycle"] = yesNo(col.Identity != ""), yesNo(false)
	if col.Identity == "" {
		return
	}
	f["identity_generation"] = text(map[string]string{"a": "ALWAYS", "d": "BY DEFAULT"}[col.Identity])
	r, ok := c.snapshot.ByID(col.Owns[0])
	if !ok || r.Sequence == nil {
		return
	}
	s := r.Sequence
	f["identity_start"], f["identity_increment"] = text(decimal(s.Start)), text(decimal(s.Increment))
	f["identity_maximum"], f["identity_minimum"], f["identity_cycle"] = text(decimal(s.Max)), text(decimal(s.Min)), yesNo(s.Cycle)
}

// serialSequence is pg_get_serial_sequence: the sequence that goes with a column.
func serialSequence(d *describer, args []row.Value) (row.Value, error) {
	oid, err := relationIn(d, args[:1])
	if err != nil {
		return row.Null, err
	}
	r := d.relation(oid)
	if oid.IsNull() || r == nil {
		return row.Null, errs.SQL(codes.UndefinedTable, "relation \"%s\" does not exist", args[0].Str())
	}
	for _, c := range visibleColumns(r) {
		if c.Name != args[1].Str() {
			continue
		}
		if len(c.Owns) == 0 {
			return row.Null, nil
		}
		s, ok := d.snapshot.ByID(c.Owns[0])
		if !ok {
			return row.Null, nil
		}
		return text(quote(s.Schema) + "." + quote(s.Name)), nil
	}
	return row.Null, errs.SQL(codes.UndefinedColumn, "column \"%s\" of relation \"%s\" does not exist", args[1].Str(), r.Name)
}
