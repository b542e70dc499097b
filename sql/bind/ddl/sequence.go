package ddl

import (
	"slices"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

func (a *checker) createSequence(n *pg.CreateSeqStmt) (plan.Statement, error) {
	schema, err := a.creation(n.Sequence)
	if err != nil {
		return nil, err
	}
	if err := a.freeName(schema, n.Sequence.Relname); err != nil {
		return nil, err
	}
	out := &plan.CreateSequence{Relation: newSequence(schema, n.Sequence.Relname, row.Int8), IfNotExists: n.IfNotExists}
	_, out.Owner, err = a.sequenceOptions(out.Relation, n.Options, true)
	return out, err
}

func newSequence(schema, name string, t row.OID) *catalog.Relation {
	return &catalog.Relation{Schema: schema, Name: name, Kind: catalog.Sequence, Columns: catalog.SequenceColumns,
		Sequence: &catalog.SequenceInfo{Type: t, Increment: 1, Cache: 1}}
}

func (a *checker) alterSequence(n *pg.AlterSeqStmt) (plan.Statement, error) {
	r, err := a.altered(n.Sequence, pg.ObjectType_OBJECT_SEQUENCE, n.MissingOk)
	if r == nil || err != nil {
		return &plan.Utility{Word: "ALTER SEQUENCE"}, err
	}
	out := &plan.AlterSequence{Old: r, New: copyOf(r)}
	out.Restart, out.Owner, err = a.sequenceOptions(out.New, n.Options, false)
	if table, column, ok := a.o.Catalog.OwnerOf(r.ID); err == nil && ok && out.Owner != nil && table.Columns[column].Identity != "" {
		return nil, errs.SQL(codes.FeatureNotSupported, "cannot change ownership of identity sequence").
			WithDetail("Sequence %q is linked to table %q.", r.Name, table.Name)
	}
	return out, err
}

// givenOptions returns the options of a sequence by name. It fails with 42601 for an option that is given twice.
func (a *checker) givenOptions(list []*pg.Node) (map[string]*pg.DefElem, error) {
	out := map[string]*pg.DefElem{}
	for _, n := range list {
		e := n.GetDefElem()
		if out[e.Defname] != nil {
			return nil, errs.SQL(codes.Syntax, "conflicting or redundant options").At(a.pos(e.Location))
		}
		out[e.Defname] = e
	}
	return out, nil
}

// sequenceOptions applies the options of a statement to r's sequence, as PostgreSQL's init_params does. fresh says that the sequence is
// new, so that omitted options get their defaults.
func (a *checker) sequenceOptions(r *catalog.Relation, list []*pg.Node, fresh bool) (restart bool, owner *plan.ColumnOf, err error) {
	given, err := a.givenOptions(list)
	if err != nil {
		return false, nil, err
	}
	info := *r.Sequence
	r.Sequence = &info
	if e := given["as"]; e != nil {
		t, err := a.TypeName(e.Arg.GetTypeName())
		if err != nil {
			return false, nil, err
		}
		if t.OID != row.Int2 && t.OID != row.Int4 && t.OID != row.Int8 {
			return false, nil, errs.SQL(codes.InvalidParameterValue, "sequence type must be smallint, integer, or bigint")
		}
		least, most := row.IntegerRange(info.Type)
		newLeast, newMost := row.IntegerRange(t.OID)
		info.Type = t.OID
		if info.Min == least { // a bound that is the old type's becomes the new type's
			info.Min = newLeast
		}
		if info.Max == most {
			info.Max = newMost
		}
	}
	if info.Increment, err = optionValue(given["increment"], info.Increment); err != nil {
		return false, nil, err
	}
	if info.Increment == 0 {
		return false, nil, errs.SQL(codes.InvalidParameterValue, "INCREMENT must not be zero")
	}
	if e := given["cycle"]; e != nil {
		info.Cycle = e.Arg.GetBoolean().GetBoolval()
	}
	if err := sequenceBounds(&info, given, fresh); err != nil {
		return false, nil, err
	}
	if info.Cache, err = optionValue(given["cache"], info.Cache); err != nil {
		return false, nil, err
	}
	if info.Cache <= 0 {
		return false, nil, errs.SQL(codes.InvalidParameterValue, "CACHE (%d) must be greater than zero", info.Cache)
	}
	if e := given["restart"]; e != nil {
		restart = true
		if info.First, err = optionValue(e, info.Start); err != nil {
			return false, nil, err
		}
		if err := within("RESTART", info.First, &info); err != nil {
			return false, nil, err
		}
	} else if fresh {
		info.First = info.Start
	}
	owner, err = a.ownedBy(r, given["owned_by"])
	return restart, owner, err
}

// sequenceBounds sets MINVALUE, MAXVALUE and START.
func sequenceBounds(info *catalog.SequenceInfo, given map[string]*pg.DefElem, fresh bool) (err error) {
	least, most := row.IntegerRange(info.Type)
	lowest, highest := int64(1), most
	if info.Increment < 0 {
		lowest, highest = least, -1
	}
	if e := given["maxvalue"]; e != nil && e.Arg != nil {
		if info.Max, err = optionValue(e, 0); err != nil {
			return err
		}
	} else if e != nil || fresh {
		info.Max = highest
	}
	if e := given["minvalue"]; e != nil && e.Arg != nil {
		if info.Min, err = optionValue(e, 0); err != nil {
			return err
		}
	} else if e != nil || fresh {
		info.Min = lowest
	}
	invalid := func(format string, args ...any) error { return errs.SQL(codes.InvalidParameterValue, format, args...) }
	switch {
	case info.Max < least || info.Max > most:
		return invalid("MAXVALUE (%d) is out of range for sequence data type %s", info.Max, row.T(info.Type))
	case info.Min < least || info.Min > most:
		return invalid("MINVALUE (%d) is out of range for sequence data type %s", info.Min, row.T(info.Type))
	case info.Min >= info.Max:
		return invalid("MINVALUE (%d) must be less than MAXVALUE (%d)", info.Min, info.Max)
	}
	if e := given["start"]; e != nil {
		if info.Start, err = optionValue(e, 0); err != nil {
			return err
		}
	} else if info.Start == 0 && info.First == 0 && info.Counter == 0 { // a new one
		info.Start = info.Min
		if info.Increment < 0 {
			info.Start = info.Max
		}
	}
	return within("START", info.Start, info)
}

func within(what string, n int64, info *catalog.SequenceInfo) error {
	if n < info.Min {
		return errs.SQL(codes.InvalidParameterValue, "%s value (%d) cannot be less than MINVALUE (%d)", what, n, info.Min)
	}
	if n > info.Max {
		return errs.SQL(codes.InvalidParameterValue, "%s value (%d) cannot be greater than MAXVALUE (%d)", what, n, info.Max)
	}
	return nil
}

// optionValue returns the value of an option, or absent if the option is missing or has no value.
func optionValue(e *pg.DefElem, absent int64) (int64, error) {
	if e == nil || e.Arg == nil {
		return absent, nil
	}
	if f := e.Arg.GetFloat(); f != nil { // The parser takes an integer beyond 32 bits for a float.
		n, err := strconv.ParseInt(f.Fval, 10, 64)
		if err != nil {
			return 0, errs.SQL(codes.NumericValueOutOfRange, "value \"%s\" is out of range for type bigint", f.Fval)
		}
		return n, nil
	}
	return int64(e.Arg.GetInteger().GetIval()), nil
}

// ownedBy finds the column of OWNED BY; nil without it.
func (a *checker) ownedBy(r *catalog.Relation, e *pg.DefElem) (*plan.ColumnOf, error) {
	if e == nil {
		return nil, nil
	}
	path := parse.Names(e.Arg.GetList().GetItems())
	if len(path) == 1 && path[0] == "none" {
		return &plan.ColumnOf{}, nil
	}
	if len(path) < 2 {
		return nil, errs.SQL(codes.Syntax, "invalid OWNED BY option").WithHint("Specify OWNED BY table.column or OWNED BY NONE.")
	}
	table, err := a.Relation(parse.RangeVar(path[:len(path)-1]))
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if table.Kind != catalog.Table && table.Kind != catalog.Stream {
		return nil, errs.SQL(codes.WrongObjectType, "sequence cannot be owned by relation %q", table.Name)
	}
	if !a.mayChange(&table.Access) { // The link becomes a part of the table's definition.
		return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "sequence must have same owner as table it is linked to")
	}
	if table.Schema != r.Schema {
		return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "sequence must be in same schema as table it is linked to")
	}
	i := table.ColumnIndex(path[len(path)-1])
	if i < 0 {
		return nil, errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", path[len(path)-1], table.Name)
	}
	return &plan.ColumnOf{Table: table, Column: i}, nil
}

// serials are the types that stand for an integer column with a sequence of its own.
var serials = map[string]row.OID{"smallserial": row.Int2, "serial2": row.Int2, "serial": row.Int4, "serial4": row.Int4, "bigserial": row.Int8, "serial8": row.Int8}

// serial returns the integer type of a serial one; 0: it is another type.
func (d *definition) serial(t *pg.TypeName) (row.OID, error) {
	if len(t.GetNames()) != 1 {
		return 0, nil
	}
	oid := serials[parse.LastName(t.Names)]
	if oid != 0 && len(t.ArrayBounds) > 0 {
		return 0, errs.SQL(codes.FeatureNotSupported, "array of serial is not implemented").At(d.a.pos(t.Location))
	}
	return oid, nil
}

// addSequence gives the column at i a sequence of its own, whose values are its default.
func (d *definition) addSequence(i int, options []*pg.Node) error {
	col := &d.rel.Columns[i]
	isTaken := func(name string) bool {
		if d.a.relationTaken(d.rel.Schema, name) {
			return true
		}
		// The relations that this statement creates are not in the catalog yet.
		return name == d.rel.Name || slices.ContainsFunc(d.sequences, func(s plan.NewSequence) bool { return s.Relation.Name == name })
	}
	name := chooseName(d.rel.Name, col.Name, "seq", isTaken)
	var rest []*pg.Node
	for _, n := range options {
		e := n.GetDefElem()
		if e.GetDefname() != "sequence_name" {
			rest = append(rest, n)
			continue
		}
		path := parse.Names(e.Arg.GetList().GetItems())
		name = path[len(path)-1]
	}
	r := newSequence(d.rel.Schema, name, col.Type.OID)
	if _, _, err := d.a.sequenceOptions(r, rest, true); err != nil {
		return err
	}
	col.NotNull = true
	d.sequences = append(d.sequences, plan.NewSequence{Column: i, Relation: r})
	return nil
}

// identity is GENERATED ... AS IDENTITY of the column at i.
func (d *definition) identity(i int, c *pg.Constraint) error {
	col := &d.rel.Columns[i]
	if err := identityType(col.Type); err != nil {
		return err
	}
	col.Identity = c.GeneratedWhen
	return d.addSequence(i, c.Options)
}

func identityType(t row.Type) error {
	if t.OID != row.Int2 && t.OID != row.Int4 && t.OID != row.Int8 {
		return errs.SQL(codes.InvalidParameterValue, "identity column type must be smallint, integer, or bigint")
	}
	return nil
}

// retypeIdentity gives the sequence of an identity column the column's new type.
func (x *alteration) retypeIdentity(i int, t row.Type, name *pg.TypeName) error {
	if x.rel.Columns[i].Identity == "" {
		return nil
	}
	if err := identityType(t); err != nil {
		return err
	}
	as := &pg.DefElem{Defname: "as", Arg: &pg.Node{Node: &pg.Node_TypeName{TypeName: name}}}
	return x.setIdentity(i, []*pg.Node{{Node: &pg.Node_DefElem{DefElem: as}}})
}

// identityCommand is ALTER TABLE ... ALTER COLUMN ... ADD GENERATED, SET GENERATED, DROP IDENTITY and the options of its sequence.
func (x *alteration) identityCommand(c *pg.AlterTableCmd) (bool, error) {
	i, err := x.find(c.Name)
	if err != nil {
		return false, err
	}
	col := &x.rel.Columns[i]
	state := func(what string) error {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "column %q of relation %q %s", col.Name, x.rel.Name, what)
	}
	if c.Subtype == pg.AlterTableType_AT_AddIdentity {
		switch {
		case !col.NotNull:
			return false, state("must be declared NOT NULL before identity can be added")
		case col.Identity != "":
			return false, state("is already an identity column")
		case col.Default != "":
			return false, state("already has a default value")
		}
		return true, x.identity(i, c.Def.GetConstraint())
	}
	if col.Identity == "" {
		if c.MissingOk {
			return false, nil
		}
		return false, state("is not an identity column")
	}
	if c.Subtype == pg.AlterTableType_AT_DropIdentity {
		if len(col.Owns) == 0 {
			return false, errs.SQL(codes.FeatureNotSupported, "column %q of relation %q becomes an identity column in the same statement", col.Name, x.rel.Name)
		}
		d := &dependency{a: x.a, gone: []*catalog.Relation{x.out.Old}}
		d.sequencesOfColumn(x, i, col.Owns[0])
		if len(d.list) > 0 { // DROP IDENTITY has no CASCADE.
			return false, errs.SQL(codes.DependentObjectsStillExist, "cannot drop %s because other objects depend on it", d.list[0].On).
				WithDetail("%s depends on %s", d.list[0].Text, d.list[0].On)
		}
		x.out.Unowned = append(x.out.Unowned, col.Owns[0])
		col.Identity, col.Default, col.Owns = "", "", slices.Clone(col.Owns[1:])
		return true, nil
	}
	return true, x.setIdentity(i, c.Def.GetList().GetItems())
}

// setIdentity changes an identity column, which the same statement may have made.
func (x *alteration) setIdentity(i int, list []*pg.Node) error {
	col := &x.rel.Columns[i]
	var options []*pg.Node
	for _, n := range list {
		if e := n.GetDefElem(); e.Defname == "generated" {
			col.Identity = string(rune(e.Arg.GetInteger().GetIval())) // 'a' for ALWAYS, or 'd' for BY DEFAULT
		} else {
			options = append(options, n)
		}
	}
	if len(options) == 0 {
		return nil
	}
	if n := slices.IndexFunc(x.sequences, func(s plan.NewSequence) bool { return s.Column == i }); n >= 0 {
		_, _, err := x.a.sequenceOptions(x.sequences[n].Relation, options, false)
		return err
	}
	old, ok := x.a.o.Catalog.ByID(col.Owns[0])
	if !ok {
		return errs.New(errs.Corrupt, "identity column %q has no sequence", col.Name)
	}
	n := slices.IndexFunc(x.out.AlteredSequences, func(s *plan.AlterSequence) bool { return s.Old == old })
	if n < 0 {
		n = len(x.out.AlteredSequences)
		x.out.AlteredSequences = append(x.out.AlteredSequences, &plan.AlterSequence{Old: old, New: copyOf(old)})
	}
	s := x.out.AlteredSequences[n]
	restart, _, err := x.a.sequenceOptions(s.New, options, false)
	s.Restart = s.Restart || restart
	return err
}

// numberRelation writes the relation that a call or a constant names, such as the sequence of nextval('s'), by its id.
func (a *checker) numberRelation(n *pg.Node) error {
	if f := n.GetFuncCall(); f != nil && len(f.Args) > 0 {
		switch parse.LastName(f.Funcname) {
		case "nextval", "currval", "setval":
			if f.Args[0].GetAConst().GetSval() != nil {
				f.Args[0] = &pg.Node{Node: &pg.Node_TypeCast{TypeCast: &pg.TypeCast{Arg: f.Args[0],
					TypeName: &pg.TypeName{Names: []*pg.Node{pg.MakeStrNode("regclass")}, Typemod: -1}, Location: -1}}}
			}
		}
	}
	c := n.GetTypeCast()
	if c == nil || c.Arg.GetAConst().GetSval() == nil || parse.LastName(c.TypeName.GetNames()) != "regclass" {
		return nil
	}
	text := c.Arg.GetAConst().GetSval()
	if _, err := strconv.ParseUint(text.Sval, 10, 32); err == nil {
		return nil
	}
	path, err := expr.SplitName(text.Sval)
	if err != nil {
		return err
	}
	r, err := a.Relation(parse.RangeVar(path))
	if err != nil {
		return parse.WithoutPosition(err)
	}
	text.Sval = strconv.FormatUint(uint64(r.OID()), 10)
	return nil
}
