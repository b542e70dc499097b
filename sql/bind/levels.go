package bind

import (
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Need is the level that every member of a cluster must have to read a definition, and the part of the definition that requires it. A level
// numbers what a release can read, so that a cluster can be upgraded one member at a time. The zero Need is for a definition that every
// release reads.
type Need struct {
	Level int
	What  string
}

// Raise makes n the greater of itself and another need.
func (n *Need) Raise(other Need) {
	if other.Level > n.Level {
		*n = other
	}
}

// functionLevels has the level that introduced each function and operator. A test fails for a new one that is missing here.
var functionLevels = indexLevels(map[int]string{
	log.LevelChecked: `
		@? @@ byteacat decrypt decrypt_iv encrypt encrypt_iv erase_key erasure_status erasures expect_no_events float4div float4mi float4mul
		float4pl float8div float8mi float8mul float8pl get_bit int2div int2mi int2mul int2pl int4div int4mi int4mul int4pl int4send int8div int8mi
		int8mul int8pl int8send json_populate_record json_populate_recordset jsonb_concat jsonb_path_exists jsonb_path_exists_tz jsonb_path_match
		jsonb_path_match_tz jsonb_path_query jsonb_path_query_array jsonb_path_query_array_tz jsonb_path_query_first jsonb_path_query_first_tz
		jsonb_path_query_tz jsonb_populate_record jsonb_populate_recordset numeric_add numeric_div numeric_mul numeric_sub oidvectortypes
		pg_current_wal_flush_lsn pg_current_wal_insert_lsn pg_current_wal_lsn pg_current_xact_id pg_describe_object
		pg_isolation_test_session_is_blocked pg_last_wal_receive_lsn pg_last_wal_replay_lsn pg_last_xact_replay_timestamp pg_sequence_last_value
		pg_wal_lsn_diff set_bit textcat to_regprocedure undo_tables uuid_send xid cumulate deduplicate late_rows`,
	log.LevelOwnSettings: `int2send`,
})

// typeLevels is the same for types. A new overload of an earlier function has an argument of such a type.
var typeLevels = map[row.OID]int{
	row.Bit: log.LevelChecked, row.VarBit: log.LevelChecked, row.XID8: log.LevelChecked, row.LSN: log.LevelChecked,
	row.RefCursor: log.LevelChecked, row.RegOperator: log.LevelChecked, row.Trigger: log.LevelChecked,
}

func indexLevels(names map[int]string) map[string]int {
	levels := map[string]int{}
	for level, list := range names {
		for name := range strings.FieldsSeq(list) {
			levels[name] = level
		}
	}
	return levels
}

// NeedOfType returns what a column of a type, or of its arrays, needs.
func NeedOfType(oid row.OID) Need {
	oid = row.ScalarOf(oid)
	if level := typeLevels[oid]; level != 0 {
		return Need{level, "the type " + expr.TypeName(oid)}
	}
	return Need{}
}

// NeedOfFunction returns what a call of a built-in function needs.
func NeedOfFunction(name string) Need { return Need{functionLevels[name], name + "()"} }

// needOfCall is NeedOfFunction for a call, which may name a routine or a type, or qualify the function of an extension.
func needOfCall(fc *pg.FuncCall) Need {
	names, name := parse.Names(fc.Funcname), parse.LastName(fc.Funcname)
	if _, isRoutine := catalog.QualifiedRoutine(names[0]); isRoutine {
		return Need{}
	}
	if builtinName(fc) == "" && expr.InExtension(name) {
		return Need{log.LevelOwnSettings, strings.Join(names, ".") + "()"}
	}
	need := NeedOfFunction(name)
	need.Raise(needOfTypeName(names))
	return need
}

func needOfTypeName(names []string) Need {
	oid, _ := BuiltinType(names)
	return NeedOfType(oid)
}

// walkStored visits the nodes of a stored query or expression. One that does not parse has none, because no release reads it.
func walkStored(stored string, visit func(protoreflect.Message)) {
	if list, err := parse.Parse("SELECT (" + stored + "\n)"); err == nil {
		parse.Walk(list[0].Tree.ProtoReflect(), visit)
	}
}

// NeedOfSQL returns what the functions, operators and types of a stored query or expression need.
func NeedOfSQL(stored string) (need Need) {
	walkStored(stored, func(m protoreflect.Message) {
		switch n := m.Interface().(type) {
		case *pg.FuncCall:
			need.Raise(needOfCall(n))
		case *pg.A_Expr:
			need.Raise(Need{functionLevels[parse.LastName(n.Name)], "the operator " + parse.LastName(n.Name)})
		case *pg.BitString:
			need.Raise(NeedOfType(row.Bit))
		case *pg.TypeName:
			need.Raise(needOfTypeName(parse.Names(n.Names)))
		}
	})
	return need
}

// Need is NeedOfSQL, and for a view's query also what only its plan shows.
func (t Text) Need(in *catalog.Snapshot) Need {
	need := NeedOfSQL(*t.SQL)
	if t.Part != QueryPart || need.Level >= log.LevelChecked {
		return need
	}
	b, err := t.Bind(in)
	if err != nil {
		return need // the statement has yet to define a relation that the query reads
	}
	plan.EachNode(b.query, func(n plan.Node) {
		switch n := n.(type) {
		case *plan.Match:
			need.Raise(Need{log.LevelChecked, "MATCH_RECOGNIZE"})
		case *plan.Scan:
			if n.Lookup && n.Relation.Kind != catalog.Table {
				need.Raise(Need{log.LevelChecked, "lookup() of a view"})
			}
		}
	})
	return need
}
