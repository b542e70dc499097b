package ddl

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// maxFields bounds the fields of a composite type, those of nested types included.
const maxFields = 1600

func (a *checker) createComposite(n *pg.CompositeTypeStmt) (plan.Statement, error) {
	u, err := a.newType(pathOf(n.Typevar))
	if err != nil {
		return nil, err
	}
	if u.Schema == catalog.TemporarySchema {
		return nil, errs.SQL(codes.FeatureNotSupported, "temporary composite types are not supported")
	}
	u.Fields = []row.Field{}
	for i := 0; i < len(n.Coldeflist) && err == nil; i++ {
		err = a.addField(u, len(u.Fields), n.Coldeflist[i].GetColumnDef().Colname, n.Coldeflist[i].GetColumnDef())
	}
	return &plan.CreateType{Type: u}, err
}

func pathOf(rv *pg.RangeVar) []string {
	if rv.Schemaname == "" {
		return []string{rv.Relname}
	}
	return []string{rv.Schemaname, rv.Relname}
}

func fieldIndex(u *catalog.UserType, name string) int {
	return slices.IndexFunc(u.Fields, func(f row.Field) bool { return f.Name == name })
}

func countFields(fields []row.Field) (n int) {
	for _, f := range fields {
		nested, _ := f.Type.Fields()
		n += 1 + countFields(nested)
	}
	return n
}

// CheckSize refuses a composite type with too many fields or levels.
func CheckSize(u *catalog.UserType) error {
	isTooDeep := func(f row.Field) bool { return f.Type.Nesting()+1 >= row.MaxNesting }
	if countFields(u.Fields) > maxFields || slices.ContainsFunc(u.Fields, isTooDeep) {
		return errs.SQL(codes.TooManyColumns, "a composite type can have at most %d fields in %d levels", maxFields, row.MaxNesting-1)
	}
	return nil
}

func (a *checker) addField(u *catalog.UserType, at int, name string, d *pg.ColumnDef) (err error) {
	f := row.Field{Name: name}
	switch f.Type, err = a.TypeName(d.TypeName); {
	case err != nil:
		return err
	case fieldIndex(u, name) >= 0:
		return errs.SQL(codes.DuplicateColumn, "column %q specified more than once", name)
	case a.DomainOf(d.TypeName) != nil:
		return errs.SQL(codes.FeatureNotSupported, "a domain in a composite type is not supported").WithHint("Use type %s.", f.Type)
	case f.Type.Composite() == 0 && pseudo(f.Type):
		return errs.SQL(codes.InvalidTableDefinition, "column %q has pseudo-type %s", name, f.Type)
	case u.ID != 0 && f.Type.UsesComposite(u.OID()):
		return errs.SQL(codes.InvalidTableDefinition, "composite type %s cannot be made a member of itself", u.Name)
	}
	f.Collation, err = a.ColumnCollation(d, f.Type)
	u.Fields = slices.Insert(u.Fields, at, f)
	if err := CheckSize(u); err != nil {
		return err
	}
	if err != nil {
		return err
	}
	if err := a.storableComposite(f.Type); err != nil {
		return err
	}
	return a.mayUseType(d.TypeName)
}

// storableComposite refuses the row type of a relation, because stored values could not follow its ALTER TABLE.
func (a *checker) storableComposite(t row.Type) error { return StorableType(a.o.Catalog, t) }

// StorableType fails for the row type of a relation.
func StorableType(in *catalog.Snapshot, t row.Type) error {
	if r := in.RelationOfType(t.Composite()); r != nil {
		return errs.SQL(codes.FeatureNotSupported, "a column cannot have the row type of %s %q", r.Kind.Word(), r.Name).WithHint("Create a composite type with CREATE TYPE.")
	}
	return nil
}

// alteredComposite starts an ALTER TYPE that changes attributes.
func (a *checker) alteredComposite(rv *pg.RangeVar) (*plan.AlterType, error) {
	u, err := a.existingType(pathOf(rv))
	if err != nil {
		return nil, err
	}
	if !u.IsComposite() {
		return nil, errs.SQL(codes.WrongObjectType, "%q is not a composite type", u.Name)
	}
	next := *u
	next.Fields = slices.Clone(u.Fields)
	return &plan.AlterType{Old: u, New: &next}, nil
}

func (a *checker) alterComposite(n *pg.AlterTableStmt) (plan.Statement, error) {
	st, err := a.alteredComposite(n.Relation)
	for i := 0; i < len(n.Cmds) && err == nil; i++ {
		c, u := n.Cmds[i].GetAlterTableCmd(), st.New
		switch at, d := fieldIndex(u, c.Name), c.Def.GetColumnDef(); {
		case c.Subtype == pg.AlterTableType_AT_AddColumn:
			err = a.addField(u, len(u.Fields), d.Colname, d)
		case at >= 0: // DROP ATTRIBUTE removes the field, and ALTER ATTRIBUTE ... TYPE adds it again at the same index.
			u.Fields = slices.Delete(u.Fields, at, at+1)
			if c.Subtype == pg.AlterTableType_AT_AlterColumnType {
				err = a.addField(u, at, c.Name, d)
			}
		case !c.MissingOk:
			err = errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", c.Name, u.Name)
		}
	}
	return st, err
}

func (a *checker) renameAttribute(n *pg.RenameStmt) (plan.Statement, error) {
	st, err := a.alteredComposite(n.Relation)
	switch {
	case err != nil:
		return nil, err
	case fieldIndex(st.New, n.Subname) < 0:
		return nil, errs.SQL(codes.UndefinedColumn, "column %q does not exist", n.Subname)
	case fieldIndex(st.New, n.Newname) >= 0:
		return nil, errs.SQL(codes.DuplicateColumn, "column %q of relation %q already exists", n.Newname, st.New.Name)
	}
	st.New.Fields[fieldIndex(st.New, n.Subname)].Name = n.Newname
	return st, nil
}
