package ddl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// triggerStatement checks a statement about triggers. It returns nil for any other.
func (a *checker) triggerStatement(n *pg.Node) (plan.Statement, error) {
	const trigger = pg.ObjectType_OBJECT_TRIGGER
	switch drop, rename, comment := n.GetDropStmt(), n.GetRenameStmt(), n.GetCommentStmt(); {
	case n.GetCreateTrigStmt() != nil:
		return a.createTrigger(n.GetCreateTrigStmt())
	case drop.GetRemoveType() == trigger:
		path := parse.Names(drop.Objects[0].GetList().Items)
		st, i, err := a.ownTrigger(path, "DROP TRIGGER")
		if err == nil {
			st.Triggers = slices.Delete(st.Triggers, i, i+1)
		} else if drop.MissingOk && errs.Is(err, errs.NotFound) {
			return &plan.Drop{What: "TRIGGER", Missing: path[len(path)-1:]}, nil
		}
		return st, err
	case rename.GetRenameType() == trigger:
		st, i, err := a.ownTrigger(append(pathOf(rename.Relation), rename.Subname), "ALTER TRIGGER")
		if err == nil {
			st.Triggers[i].Name = rename.Newname
			if st.Table.TriggerIndex(rename.Newname) >= 0 {
				err = duplicateTrigger(rename.Newname, st.Table)
			}
		}
		return st, err
	case comment.GetObjtype() == trigger:
		st, i, err := a.ownTrigger(parse.Names(comment.Object.GetList().Items), "COMMENT")
		if err == nil {
			st.Triggers[i].Comment = comment.Comment
		}
		return st, err
	}
	return nil, nil
}

func duplicateTrigger(name string, r *catalog.Relation) error {
	return errs.SQL(codes.DuplicateObject, "trigger %q for relation %q already exists", name, r.Name)
}

func missingTrigger(name string, r *catalog.Relation) error {
	return errs.SQL(codes.UndefinedObject, "trigger %q for table %q does not exist", name, r.Name)
}

// ownTrigger starts a statement that changes a trigger, and returns the trigger's index. path has the names of the relation and the trigger.
func (a *checker) ownTrigger(path []string, word string) (*plan.SetTriggers, int, error) {
	r, err := a.Relation(parse.RangeVar(path[:len(path)-1]))
	if err != nil {
		return nil, 0, err
	}
	i := r.TriggerIndex(path[len(path)-1])
	if i < 0 {
		return nil, 0, missingTrigger(path[len(path)-1], r)
	}
	return &plan.SetTriggers{Table: r, Triggers: slices.Clone(r.Triggers), Word: word}, i, a.owned(r)
}

// triggerTimings are the values of CreateTrigStmt.Timing.
var triggerTimings = map[int32]catalog.TriggerTiming{0: catalog.After, 2: catalog.Before, 64: catalog.InsteadOf}

func (a *checker) createTrigger(n *pg.CreateTrigStmt) (plan.Statement, error) {
	r, err := a.Relation(n.Relation)
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	a.Require(r, catalog.Trigger)
	t := catalog.TriggerDef{
		Name:       n.Trigname,
		Timing:     triggerTimings[n.Timing],
		Events:     catalog.Event(n.Events),
		PerRow:     n.Row,
		Columns:    parse.Names(n.Columns),
		Args:       parse.Names(n.Args),
		Enabled:    "O", // the default of pg_trigger.tgenabled
		Constraint: n.Isconstraint,
		Deferrable: n.Deferrable,
		Deferred:   n.Initdeferred,
	}
	if err := r.System(); err != nil {
		return nil, err
	}
	if err := triggerFits(&t, r, n); err != nil {
		return nil, err
	}
	if err := transitionTables(&t, r, n.TransitionRels); err != nil {
		return nil, err
	}
	if err := a.triggerCondition(&t, r, n.WhenClause); err != nil {
		return nil, err
	}
	name := &pg.ObjectWithArgs{Objname: n.Funcname}
	switch f, err := a.findRoutine(name, pg.ObjectType_OBJECT_FUNCTION); {
	case f == nil && strings.TrimPrefix(joined(parse.Names(n.Funcname)), "pg_catalog.") == catalog.SuppressUpdatesName:
		t.Function = catalog.SuppressUpdates
		if t.Timing != catalog.Before || t.Events != catalog.OnUpdate || !t.PerRow {
			return nil, errs.SQL(codes.InvalidObjectDefinition, "%s must be called BEFORE UPDATE and FOR EACH ROW", catalog.SuppressUpdatesName)
		}
	case f == nil:
		if err != nil {
			return nil, err
		}
		return nil, missingRoutine(name, pg.ObjectType_OBJECT_FUNCTION)
	case !a.o.As.May(&f.Access, catalog.ClassFunction, catalog.Execute):
		return nil, errs.SQL(codes.InsufficientPrivilege, "permission denied for function %s", f.Name)
	case f.Result != row.Trigger:
		return nil, errs.SQL(codes.InvalidObjectDefinition, "function %s must return type trigger", f.Name)
	case catalog.IsTemporary(f.ID) && !r.Temporary():
		return nil, errs.SQL(codes.FeatureNotSupported, "a trigger of a permanent relation cannot call temporary function %s", f.Name)
	default:
		t.Function = f.ID
	}
	st := &plan.SetTriggers{Table: r, Triggers: slices.Clone(r.Triggers), Word: "CREATE TRIGGER"}
	switch i := r.TriggerIndex(t.Name); {
	case i < 0:
		st.Triggers = append(st.Triggers, t)
	case !n.Replace || r.Triggers[i].Constraint:
		return nil, duplicateTrigger(t.Name, r)
	default:
		t.ID, t.Comment = r.Triggers[i].ID, r.Triggers[i].Comment
		st.Triggers[i] = t
	}
	return st, nil
}

// triggerFits refuses the combinations of relation, timing, level and event that have no meaning.
func triggerFits(t *catalog.TriggerDef, r *catalog.Relation, n *pg.CreateTrigStmt) error {
	view, instead, truncate := r.Kind == catalog.View, t.Timing == catalog.InsteadOf, t.Events&catalog.OnTruncate != 0
	switch {
	case !view && r.Kind != catalog.Table && r.Kind != catalog.Stream:
		return errs.SQL(codes.WrongObjectType, "relation %q cannot have triggers", r.Name)
	case !view && instead:
		return errs.SQL(codes.WrongObjectType, "%q is a table", r.Name).WithDetail("Tables cannot have INSTEAD OF triggers.")
	case view && (t.PerRow && !instead || truncate):
		return errs.SQL(codes.WrongObjectType, "%q is a view", r.Name).WithDetail("Views cannot have row-level BEFORE or AFTER triggers, or TRUNCATE triggers.")
	case truncate && t.PerRow:
		return errs.SQL(codes.FeatureNotSupported, "TRUNCATE FOR EACH ROW triggers are not supported")
	case instead && (!t.PerRow || n.WhenClause != nil || len(t.Columns) > 0):
		return errs.SQL(codes.FeatureNotSupported, "INSTEAD OF triggers must be FOR EACH ROW, without WHEN and without a column list")
	case n.Constrrel != nil:
		return errs.SQL(codes.FeatureNotSupported, "CREATE CONSTRAINT TRIGGER ... FROM is not supported")
	}
	for i, name := range t.Columns {
		if r.ColumnIndex(name) < 0 {
			return errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", name, r.Name)
		}
		if slices.Contains(t.Columns[:i], name) {
			return errs.SQL(codes.DuplicateColumn, "column %q specified more than once", name)
		}
	}
	return nil
}

func transitionTables(t *catalog.TriggerDef, r *catalog.Relation, list []*pg.Node) error {
	for _, n := range list {
		x, name, side, without := n.GetTriggerTransition(), &t.OldTable, "OLD", catalog.OnInsert
		if x.IsNew {
			name, side, without = &t.NewTable, "NEW", catalog.OnDelete
		}
		switch {
		case r.Kind == catalog.View:
			return errs.SQL(codes.WrongObjectType, "%q is a view", r.Name).WithDetail("Triggers on views cannot have transition tables.")
		case t.Timing != catalog.After:
			return errs.SQL(codes.InvalidObjectDefinition, "transition table name can only be specified for an AFTER trigger")
		case !x.IsTable || !slices.Contains(catalog.TriggerEvents, t.Events) || t.Events == catalog.OnTruncate || len(t.Columns) > 0:
			return errs.SQL(codes.FeatureNotSupported, "REFERENCING needs a TABLE, and exactly one of INSERT, DELETE and UPDATE without a column list")
		case t.Events == without:
			return errs.SQL(codes.InvalidObjectDefinition, "%s TABLE cannot be specified for a trigger on %s", side, without.Name())
		case *name != "" || x.Name == t.OldTable || x.Name == t.NewTable:
			return errs.SQL(codes.InvalidObjectDefinition, "OLD TABLE and NEW TABLE can be specified once each, with different names")
		}
		*name = x.Name
	}
	return nil
}

// triggerCondition stores WHEN as an expression over one row that has the old and the new columns (catalog.Relation.TriggerRows).
func (a *checker) triggerCondition(t *catalog.TriggerDef, r *catalog.Relation, when *pg.Node) (err error) {
	if when == nil {
		return nil
	}
	when = proto.Clone(when).(*pg.Node)
	parse.Walk(when.ProtoReflect(), func(m protoreflect.Message) {
		if _, ok := m.Interface().(*pg.SubLink); ok {
			err = errs.SQL(codes.FeatureNotSupported, "cannot use subquery in trigger WHEN condition")
		}
		if ref, ok := m.Interface().(*pg.ColumnRef); ok && err == nil {
			err = a.st.At(ref.Location, numberTriggerColumn(t, r, ref))
		}
	})
	if err == nil {
		_, err = a.Expression(when, r.TriggerRows(), bind.TriggerExpr)
	}
	if err == nil {
		t.When, err = a.storedText(when)
	}
	return err
}

// numberTriggerColumn checks a reference to OLD or NEW in WHEN, and rewrites it to name its column by number, which survives a rename.
func numberTriggerColumn(t *catalog.TriggerDef, r *catalog.Relation, ref *pg.ColumnRef) error {
	names := append(parse.Names(ref.Fields), "") // For a whole row, names[1] is "" and place is -1.
	side, place := names[0], r.ColumnIndex(names[1])
	generated := func(c catalog.Column) bool { return c.Generated != "" && (place < 0 || c.Name == names[1]) }
	switch {
	case side != "old" && side != "new" && r.ColumnIndex(side) >= 0:
		return errs.SQL(codes.AmbiguousColumn, "column reference %q is ambiguous", side)
	case side != "old" && side != "new", place < 0 && names[1] != "", len(names) > 3:
		return errs.SQL(codes.UndefinedColumn, "column %s does not exist", strings.Join(names[:len(names)-1], "."))
	case r.SystemColumn(names[1]) >= 0 && (names[1] != catalog.SystemRevision || t.Timing == catalog.Before):
		return errs.SQL(codes.InvalidObjectDefinition, "a trigger's WHEN condition cannot reference system column %q, which has no value yet", names[1])
	case !t.PerRow:
		return errs.SQL(codes.InvalidObjectDefinition, "statement trigger's WHEN condition cannot reference column values")
	case side == "old" && t.Events&catalog.OnInsert != 0:
		return errs.SQL(codes.InvalidObjectDefinition, "INSERT trigger's WHEN condition cannot reference OLD values")
	case side == "new" && t.Events&catalog.OnDelete != 0:
		return errs.SQL(codes.InvalidObjectDefinition, "DELETE trigger's WHEN condition cannot reference NEW values")
	case side == "new" && t.Timing == catalog.Before && slices.ContainsFunc(r.Columns, generated):
		return errs.SQL(codes.InvalidObjectDefinition, "BEFORE trigger's WHEN condition cannot reference NEW generated columns")
	}
	ref.Fields = []*pg.Node{pg.MakeStrNode(catalog.TriggerColumn(side, place))}
	return nil
}

// TriggerUses reports whether the definition of a trigger names a column of its relation.
func TriggerUses(t *catalog.TriggerDef, r *catalog.Relation, place int) bool {
	reads := func(side string) bool { return strings.Contains(t.When, `"`+catalog.TriggerColumn(side, place)+`"`) }
	return slices.Contains(t.Columns, r.Columns[place].Name) || reads("old") || reads("new")
}

// dropTriggersOf drops the triggers that name the column of a DROP COLUMN … CASCADE.
func (x *alteration) dropTriggersOf(c *pg.AlterTableCmd) {
	if i := x.old.ColumnIndex(c.Name); i >= 0 && c.Subtype == pg.AlterTableType_AT_DropColumn && c.Behavior == pg.DropBehavior_DROP_CASCADE {
		x.rel.Triggers = slices.DeleteFunc(slices.Clone(x.rel.Triggers), func(t catalog.TriggerDef) bool { return TriggerUses(&t, x.old, i) })
	}
}

// triggerModes are the values of pg_trigger.tgenabled: A for ALWAYS, R for REPLICA and D for disabled. A plain ENABLE is O.
var triggerModes = map[pg.AlterTableType]string{pg.AlterTableType_AT_EnableAlwaysTrig: "A", pg.AlterTableType_AT_EnableReplicaTrig: "R",
	pg.AlterTableType_AT_DisableTrig: "D", pg.AlterTableType_AT_DisableTrigAll: "D", pg.AlterTableType_AT_DisableTrigUser: "D"}

// enableTriggers is ENABLE and DISABLE TRIGGER. Foreign keys are checked all the same.
func (x *alteration) enableTriggers(c *pg.AlterTableCmd) (changed bool, _ error) {
	x.rel.Triggers = slices.Clone(x.rel.Triggers)
	for i := range x.rel.Triggers {
		if t := &x.rel.Triggers[i]; c.Name == "" || c.Name == t.Name {
			t.Enabled, changed = cmp.Or(triggerModes[c.Subtype], "O"), true
		}
	}
	if c.Subtype == pg.AlterTableType_AT_DisableTrigAll && (len(x.rel.ForeignKeys) > 0 || x.a.o.Catalog.IsReferredTo(x.rel.ID)) {
		x.out.Notices = append(x.out.Notices, fmt.Sprintf("the foreign keys from and to table %q stay in force", x.rel.Name))
	}
	if c.Subtype == pg.AlterTableType_AT_DisableTrigAll || c.Subtype == pg.AlterTableType_AT_EnableTrigAll {
		disabled := c.Subtype == pg.AlterTableType_AT_DisableTrigAll && x.a.o.Catalog.IsReferredTo(x.rel.ID)
		x.rel.ActionsDisabled, changed = disabled, changed || disabled != x.rel.ActionsDisabled
	}
	if !changed && c.Name != "" {
		return false, missingTrigger(c.Name, x.rel)
	}
	return changed, nil
}
