package ddl

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

var routineWords = map[pg.ObjectType]string{pg.ObjectType_OBJECT_FUNCTION: "FUNCTION", pg.ObjectType_OBJECT_PROCEDURE: "PROCEDURE",
	pg.ObjectType_OBJECT_AGGREGATE: "AGGREGATE", pg.ObjectType_OBJECT_ROUTINE: "ROUTINE"}

// routineStatement checks a statement about functions, procedures or aggregates. It returns nil for any other.
func (a *checker) routineStatement(n *pg.Node) (plan.Statement, error) {
	rename, move, comment, owner := n.GetRenameStmt(), n.GetAlterObjectSchemaStmt(), n.GetCommentStmt(), n.GetAlterOwnerStmt()
	switch alter := n.GetAlterFunctionStmt(); {
	case n.GetCreateFunctionStmt() != nil:
		return a.createRoutine(n.GetCreateFunctionStmt())
	case n.GetDefineStmt().GetKind() == pg.ObjectType_OBJECT_AGGREGATE:
		return a.createAggregate(n.GetDefineStmt())
	case routineWords[n.GetDropStmt().GetRemoveType()] != "":
		return a.dropRoutines(n.GetDropStmt())
	case alter != nil:
		return a.alterRoutine(alter.Func, alter.Objtype, func(r *catalog.Routine) error { return a.routineOptions(r, alter.Actions) })
	case routineWords[rename.GetRenameType()] != "":
		return a.alterRoutine(rename.Object.GetObjectWithArgs(), rename.RenameType, func(r *catalog.Routine) error { return a.moveRoutine(r, r.Schema, rename.Newname) })
	case routineWords[move.GetObjectType()] != "":
		return a.alterRoutine(move.Object.GetObjectWithArgs(), move.ObjectType, func(r *catalog.Routine) error { return a.moveRoutine(r, move.Newschema, r.Name) })
	case routineWords[comment.GetObjtype()] != "":
		r, err := a.ownRoutine(comment.Object.GetObjectWithArgs(), comment.Objtype)
		if err != nil {
			return nil, err
		}
		r.Comment = comment.Comment
		return &plan.DefineRoutine{Routine: r, Word: "COMMENT"}, nil
	case routineWords[owner.GetObjectType()] != "":
		r, err := a.ownRoutine(owner.Object.GetObjectWithArgs(), owner.ObjectType)
		if err != nil {
			return nil, err
		}
		return &plan.SetOwner{Object: routineObject(r), To: roleSpec(owner.Newowner), Word: "ALTER " + routineWords[owner.ObjectType]}, nil
	}
	return nil, nil
}

func routineObject(r *catalog.Routine) plan.Object {
	return plan.Object{Class: catalog.ClassFunction, ID: r.ID, Name: r.Name}
}

// Signature names a routine in a message.
func Signature(in *catalog.Snapshot, r *catalog.Routine) string {
	var types []string
	for _, p := range r.Inputs() {
		types = append(types, expr.BaseName(in.ResolveType(p.Type)))
	}
	return r.Name + "(" + strings.Join(types, ",") + ")"
}

// isOfKind reports whether a statement that says ROUTINE, FUNCTION, PROCEDURE or AGGREGATE may mean r.
func isOfKind(r *catalog.Routine, kind pg.ObjectType) bool {
	if kind == pg.ObjectType_OBJECT_ROUTINE || strings.EqualFold(routineWords[kind], string(r.Kind)) {
		return true
	}
	return kind == pg.ObjectType_OBJECT_FUNCTION && r.Kind == catalog.Aggregate
}

func (a *checker) sameTypes(x, y []catalog.Param) bool {
	return slices.EqualFunc(x, y, func(p, q catalog.Param) bool {
		return a.o.Catalog.CurrentType(p.Type) == a.o.Catalog.CurrentType(q.Type)
	})
}

// namesake returns the stored routine with the schema, name and input types of r, or nil.
func (a *checker) namesake(r *catalog.Routine) *catalog.Routine {
	for _, other := range a.o.Catalog.Overloads(r.Schema, r.Name) {
		if a.sameTypes(other.Inputs(), r.Inputs()) {
			return other
		}
	}
	return nil
}

// findRoutine returns the routine that a statement names, or nil.
func (a *checker) findRoutine(n *pg.ObjectWithArgs, kind pg.ObjectType) (found *catalog.Routine, _ error) {
	list, err := a.Routines(parse.Names(n.Objname))
	args := make([]catalog.Param, len(n.Objargs))
	for i := 0; i < len(args) && err == nil && len(list) > 0; i++ {
		args[i].Type, err = a.typeRef(n.Objargs[i].GetTypeName())
	}
	if err != nil {
		return nil, err
	}
	for _, r := range list {
		switch {
		case !n.ArgsUnspecified && !a.hasSignature(r, args):
		case n.ArgsUnspecified && !isOfKind(r, kind):
		case found == nil:
			found = r
		case !a.sameTypes(r.Inputs(), found.Inputs()):
			return nil, errs.SQL(codes.AmbiguousFunction, "%s name %q is not unique", r.Kind, r.Name).WithHint("Specify the argument list to select the function unambiguously.")
		}
	}
	if found != nil && !isOfKind(found, kind) {
		return nil, wrongRoutine(found, kind)
	}
	return found, nil
}

// hasSignature reports whether args have the types of a routine's inputs. A procedure may also be named by all its parameters.
func (a *checker) hasSignature(r *catalog.Routine, args []catalog.Param) bool {
	if a.sameTypes(r.Inputs(), args) {
		return true
	}
	return r.Kind == catalog.Procedure && a.sameTypes(r.Params, args)
}

func wrongRoutine(r *catalog.Routine, kind pg.ObjectType) error {
	return errs.SQL(codes.WrongObjectType, "%s %s cannot be named as %s", r.Kind, r.Name, routineWords[kind]).WithHint("Use the keyword %s.", strings.ToUpper(string(r.Kind)))
}

func missingRoutine(n *pg.ObjectWithArgs, kind pg.ObjectType) error {
	var types []string
	for _, t := range n.Objargs {
		types = append(types, parse.LastName(t.GetTypeName().GetNames()))
	}
	return errs.SQL(codes.UndefinedFunction, "%s %s(%s) does not exist", strings.ToLower(routineWords[kind]), joined(parse.Names(n.Objname)), strings.Join(types, ", "))
}

// ownRoutine returns a copy of a routine that the role may change.
func (a *checker) ownRoutine(n *pg.ObjectWithArgs, kind pg.ObjectType) (*catalog.Routine, error) {
	switch r, err := a.findRoutine(n, kind); {
	case err != nil:
		return nil, err
	case r == nil:
		return nil, missingRoutine(n, kind)
	case !a.mayChange(&r.Access):
		return nil, notOwner(string(r.Kind), r.Name)
	default:
		return new(*r), nil
	}
}

func (a *checker) alterRoutine(n *pg.ObjectWithArgs, kind pg.ObjectType, change func(*catalog.Routine) error) (plan.Statement, error) {
	r, err := a.ownRoutine(n, kind)
	if err != nil {
		return nil, err
	}
	return &plan.DefineRoutine{Routine: r, Word: "ALTER " + routineWords[kind]}, change(r)
}

func (a *checker) moveRoutine(r *catalog.Routine, schema, name string) error {
	if (schema == catalog.TemporarySchema) != (r.Schema == catalog.TemporarySchema) {
		return errs.SQL(codes.FeatureNotSupported, "cannot move objects into or out of temporary schemas")
	}
	r.Schema, r.Name = schema, name
	if other := a.namesake(r); other != nil && other.ID != r.ID {
		return errs.SQL(codes.DuplicateFunction, "function %s already exists in schema %q", Signature(a.o.Catalog, r), schema)
	}
	_, err := a.creation(parse.RangeVar([]string{schema, name}))
	return err
}

func (a *checker) dropRoutines(n *pg.DropStmt) (plan.Statement, error) {
	out := &plan.Drop{What: routineWords[n.RemoveType], Cascade: n.Behavior == pg.DropBehavior_DROP_CASCADE}
	for _, o := range n.Objects {
		switch r, err := a.findRoutine(o.GetObjectWithArgs(), n.RemoveType); {
		case r == nil && n.MissingOk && (err == nil || errs.Is(err, errs.NotFound)):
			out.Missing = append(out.Missing, joined(parse.Names(o.GetObjectWithArgs().Objname)))
		case r == nil:
			if err != nil {
				return nil, err
			}
			return nil, missingRoutine(o.GetObjectWithArgs(), n.RemoveType)
		case r.Kind == catalog.Aggregate && n.RemoveType == pg.ObjectType_OBJECT_FUNCTION:
			return nil, wrongRoutine(r, n.RemoveType)
		case !a.ownedIn(r.Schema, &r.Access):
			return nil, notOwner(string(r.Kind), r.Name)
		default:
			out.Routines = append(out.Routines, r)
		}
	}
	return out, nil
}
