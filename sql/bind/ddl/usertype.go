package ddl

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// newType checks the name of a new type.
func (a *checker) newType(path []string) (*catalog.UserType, error) {
	schema, err := a.creation(parse.RangeVar(path))
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	u := &catalog.UserType{Schema: schema, Name: path[len(path)-1]}
	return u, a.freeType(schema, u.Name)
}

func (a *checker) freeType(schema, name string) error {
	_, taken := a.o.Catalog.Type(schema, name)
	if _, relation := a.o.Catalog.Lookup(schema, name); taken || relation {
		return errs.SQL(codes.DuplicateObject, "type %q already exists", name)
	}
	return nil
}

// mostLabels bounds an enum: the whole of it is part of each of its versions in the log.
const mostLabels = 10_000

func (a *checker) createEnum(n *pg.CreateEnumStmt) (plan.Statement, error) {
	u, err := a.newType(parse.Names(n.TypeName))
	if err != nil {
		return nil, err
	}
	labels := parse.Names(n.Vals)
	if len(labels) > mostLabels {
		return nil, errs.SQL(codes.ProgramLimitExceeded, "an enum can have at most %d labels", mostLabels)
	}
	seen := map[string]bool{}
	for _, l := range labels {
		if err := labelName(l); err != nil {
			return nil, err
		}
		if seen[l] {
			return nil, errs.SQL(codes.UniqueViolation, "duplicate key value violates unique constraint \"pg_enum_typid_label_index\"").
				WithDetail("Label \"%s\" is given twice.", l)
		}
		seen[l] = true
	}
	u.Labels = row.NumberLabels(labels)
	return &plan.CreateType{Type: u}, nil
}

func labelName(l string) error {
	if len(l) > nameBytes {
		return errs.SQL(codes.InvalidName, "invalid enum label \"%s\"", l).WithDetail("Labels must be %d bytes or less.", nameBytes)
	}
	return nil
}

// existingType finds the type of an ALTER, DROP or COMMENT (42704).
func (a *checker) existingType(path []string) (*catalog.UserType, error) {
	if u := a.UserType(path); u != nil {
		if !a.mayChange(&u.Access) {
			return nil, notOwner("type", u.Name)
		}
		return u, nil
	}
	if len(path) == 2 {
		if err := a.SchemaExists(path[0]); err != nil {
			return nil, err
		}
	}
	if oid, ok := bind.BuiltinType(path); ok {
		return nil, errs.SQL(codes.InsufficientPrivilege, "must be owner of type %s", expr.TypeName(row.T(oid).OID))
	}
	return nil, errs.SQL(codes.UndefinedObject, "type \"%s\" does not exist", joined(path))
}

func joined(path []string) string {
	if len(path) > 1 {
		return path[0] + "." + path[1]
	}
	return path[0]
}

func labelIndex(u *catalog.UserType, name string) int {
	return slices.IndexFunc(u.Labels, func(l row.Label) bool { return l.Name == name })
}

func (a *checker) alterEnum(n *pg.AlterEnumStmt) (plan.Statement, error) {
	path := parse.Names(n.TypeName)
	if oid, builtin := bind.BuiltinType(path); builtin && a.UserType(path) == nil {
		return nil, errs.SQL(codes.WrongObjectType, "%s is not an enum", expr.TypeName(row.T(oid).OID))
	}
	u, err := a.existingType(path)
	if err != nil {
		return nil, err
	}
	if u.Domain != nil || u.IsComposite() {
		return nil, errs.SQL(codes.WrongObjectType, "%s is not an enum", u.Name)
	}
	next := *u
	out := &plan.AlterType{Old: u, New: &next}
	exists := labelIndex(u, n.NewVal) >= 0
	if i := slices.IndexFunc(u.Labels, func(l row.Label) bool { return l.Name != n.OldVal && l.StillSpelled(n.NewVal) }); i >= 0 && !exists {
		return nil, errs.SQL(codes.DependentObjectsStillExist, "enum label \"%s\" may still mean \"%s\" in stored rows and definitions", n.NewVal, u.Labels[i].Name).
			WithDetail("An earlier release renamed it without rewriting them.").WithHint("Choose another label.")
	}
	if n.OldVal != "" { // This is RENAME VALUE, and the rest of the function is ADD VALUE.
		at := labelIndex(u, n.OldVal)
		switch {
		case at < 0:
			return nil, errs.SQL(codes.InvalidParameterValue, "\"%s\" is not an existing enum label", n.OldVal)
		case exists:
			return nil, errs.SQL(codes.DuplicateObject, "enum label \"%s\" already exists", n.NewVal)
		}
		next.Labels = slices.Clone(u.Labels)
		next.Labels[at] = u.Labels[at].Renamed(n.NewVal)
		if err := labelName(n.NewVal); err != nil {
			return out, err
		}
		return out, a.respell(out, true)
	}
	if err := labelName(n.NewVal); err != nil {
		return nil, err
	}
	if exists {
		if !n.SkipIfNewValExists {
			return nil, errs.SQL(codes.DuplicateObject, "enum label \"%s\" already exists", n.NewVal)
		}
		out.Notice = "enum label \"" + n.NewVal + "\" already exists, skipping"
		return out, nil
	}
	at := len(u.Labels)
	if n.NewValNeighbor != "" {
		if at = labelIndex(u, n.NewValNeighbor); at < 0 {
			return nil, errs.SQL(codes.InvalidParameterValue, "\"%s\" is not an existing enum label", n.NewValNeighbor)
		}
		if n.NewValIsAfter {
			at++
		}
	}
	var ok bool
	if next.Labels, ok = row.InsertLabel(u.Labels, at, n.NewVal, n.NewValIsAfter); !ok || len(next.Labels) > mostLabels {
		return nil, errs.SQL(codes.ProgramLimitExceeded, "no room is left for a label at this place of enum %q", u.Name).
			WithHint("Put it elsewhere, or create a new type and ALTER COLUMN ... TYPE.")
	}
	return out, nil
}

// dropTypes checks DROP TYPE and DROP DOMAIN.
func (a *checker) dropTypes(out *plan.Drop, n *pg.DropStmt) error {
	domain := n.RemoveType == pg.ObjectType_OBJECT_DOMAIN
	for _, o := range n.Objects {
		path := parse.Names(o.GetTypeName().GetNames())
		u := a.UserType(path)
		switch {
		case u == nil && n.MissingOk:
			out.Missing = append(out.Missing, joined(path))
			continue
		case u == nil:
			_, err := a.existingType(path)
			return err
		case domain && u.Domain == nil:
			return errs.SQL(codes.WrongObjectType, "%q is not a domain", u.Name)
		case !a.ownedIn(u.Schema, &u.Access):
			return notOwner("type", u.Name)
		}
		if !slices.Contains(out.Types, u) {
			out.Types = append(out.Types, u)
		}
	}
	return nil
}

// renameType checks ALTER TYPE and DOMAIN ... RENAME TO and SET SCHEMA.
func (a *checker) renameType(path []string, schema, name string) (plan.Statement, error) {
	u, err := a.existingType(path)
	if err != nil {
		return nil, err
	}
	next := *u
	next.Name = name
	if name == "" {
		next.Name = u.Name
	}
	next.Schema = schema
	if schema == "" {
		next.Schema = u.Schema
	} else if err := a.mayMoveTo(schema, u.Name); err != nil {
		return nil, err
	}
	if next.Schema == u.Schema && next.Name == u.Name {
		return &plan.Utility{Word: (&plan.AlterType{New: u}).Tag()}, nil
	}
	if u.Domain == nil {
		next.StoredName = cmp.Or(u.StoredName, u.Name)
	}
	out := &plan.AlterType{Old: u, New: &next}
	if err := a.freeType(next.Schema, next.Name); err != nil {
		return out, err
	}
	return out, a.respell(out, false)
}

// storedText is an expression as the catalog keeps it: relations and types are named by their ids, so that they may be renamed
// and no search path is needed.
func (a *checker) storedText(n *pg.Node) (string, error) {
	numbered := proto.Clone(n).(*pg.Node)
	a.Respell(numbered)
	parse.Walk(numbered.ProtoReflect(), func(m protoreflect.Message) { // LIKE copies the text to a table of another name
		if ref, ok := m.Interface().(*pg.ColumnRef); ok && ref.Fields[len(ref.Fields)-1].GetString_() != nil {
			ref.Fields = ref.Fields[len(ref.Fields)-1:]
		}
	})
	if err := a.number(numbered); err != nil {
		return "", err
	}
	return parse.ExprText(numbered)
}

// number rewrites a tree so that it names relations, users' types and users' collations by their ids.
func (a *checker) number(n *pg.Node) error {
	if c := n.GetTypeCast(); c != nil && len(c.TypeName.GetNames()) > 0 {
		if u := a.UserType(parse.Names(c.TypeName.Names)); u != nil {
			if u.Domain != nil {
				return errs.SQL(codes.FeatureNotSupported, "a cast to domain %q is not supported here", u.Name).WithHint("Cast to %s.", u.Domain.Base)
			}
			c.TypeName.Names = []*pg.Node{pg.MakeStrNode(strconv.FormatUint(uint64(u.ID), 10))}
		}
	}
	if c := n.GetCollateClause(); c != nil {
		if u := a.UserCollation(parse.Names(c.Collname)); u != nil {
			c.Collname = []*pg.Node{pg.MakeStrNode(u.CollationName())}
		}
	}
	if err := a.numberRelation(n); err != nil {
		return err
	}
	return parse.EachChild(n.ProtoReflect(), a.number)
}
