package expr

import (
	"regexp"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// isComputed reports whether a function's result follows from its arguments and the session's formats alone. The others read the
// server's state or its catalog, or are computed by an executor; the SQL scripts test those.
func isComputed(f *Func) bool {
	named := func(d def) bool { return strings.HasPrefix(d.sig, f.Name+"(") }
	return f.Volat != Volatile && f.Kind != WindowFunc && !slices.ContainsFunc(catalogFuncs, named) && !slices.Contains(ofServer, f.Name) &&
		(len(f.Args) > 0 || f.Variadic != 0 || f.Volat == Immutable) &&
		!slices.ContainsFunc(f.Args, func(oid row.OID) bool {
			// The script composites of sql/logictest compares bit strings: a literal of type bit has one digit.
			return oid == row.Bit || oid == row.VarBit || oid == row.XID8 || oid == AnyEnum || oid == row.Record || oid == row.CID || oid == row.XID && f.Name == "age"
		})
}

var ofServer = words(`current_setting current_schemas to_regclass to_regtype to_regproc to_regnamespace to_regrole format_type row_security_active
	pg_is_other_temp_schema aclexplode pg_get_publication_tables pg_column_size pg_typeof to_regprocedure pg_describe_object oidvectortypes
	json_populate_record jsonb_populate_record json_populate_recordset jsonb_populate_recordset`)

// fromLibrary are the functions whose last digit depends on the mathematical library.
var fromLibrary = words("log log10 cbrt ||/ sinh cosh tanh asinh acosh atanh")

// costly reports whether PostgreSQL would build a value of hundreds of megabytes.
func costly(f *Func, args []argument) bool {
	huge := func(a argument) bool { return a.Value.Kind() == row.KindInt && magnitude(a.Value.Int()) > 1<<30 }
	return (f.Name == "format" || f.Name == "repeat") && slices.ContainsFunc(args, huge)
}

// difference is a kind of expression that is answered differently on purpose.
type difference struct {
	// names are functions, operators or casts; "": any. The patterns are found in the SQL and in both answers.
	names, sql, ours, theirs string
	reason                   string
	// rare is set if only the long form of the test meets it.
	rare bool
	// correctedIn is the server_version_num from which PostgreSQL gives our answer, or 0.
	correctedIn int
}

const equalValues = `^=(-?0|0.00|1 day|24:00:00|abc *)$`

// deliberate is checked both ways: an entry that explains nothing fails the test.
var deliberate = []difference{
	{names: "right", sql: "'-2147483648'", correctedIn: 150020, reason: "PostgreSQL's negation of the least integer overflows"},
	{names: "@? @@", sql: `\$[a-z]`, ours: "^ERROR 42704", correctedIn: 150020, reason: "PostgreSQL's operators take a missing variable for null"},
	{names: "+ -", sql: `time with(out)? time zone.*'2562047788|'2562047788.*time with|infinity.* - '-2147483648 days|inet - '-9223372036854775808`,
		reason: "PostgreSQL 15 overflows in an operator without noticing"},
	{names: "make_interval timezone to_char", sql: `2562047788:|'-?214748364[78]|e30[08]'|1e15|9223372036854775807`, ours: "^ERROR 2200[38]", reason: "it does so in a function, which fails here"},
	{names: "to_char", sql: `'-?214748364[78] (days|months).*(DDD|IW|IYY|Wth)`, reason: "it does so in the days and weeks of a huge interval"},
	{names: "age", sql: "infinity", ours: "22008", reason: "it takes infinity for a date in the year 294277"},
	{names: "width_bucket", sql: `e308|e320|e300|1e15|\d{19}`, ours: "^=", theirs: "^=|22003", reason: "it rounds a value into the wrong bucket where the bounds are far apart"},
	{names: "timezone", sql: "time with time zone", ours: "22009", reason: "no text of a timetz has an offset of 16 hours or more"},
	{names: "generate_series", sql: `series\('-?infinity`, ours: "22023", reason: "a series that starts at infinity never ends"},
	{names: "min max mode percentile_disc", ours: equalValues, theirs: equalValues, reason: "of equal values, any may be returned"},
	{names: "sin cos tan cot atan2", sql: `'(123456789.987|2147483647.5|1e15|9223372036854775807|1e300|-1.7e308)'`, ours: "^=", theirs: "^=",
		reason: "the last digits, for arguments beyond a million"},
	{names: "~ !~ ~* !~*", sql: `'É'::name`, reason: "regular expressions have the classes of C.UTF-8 under every collation"},
	{names: "< <= > >=", sql: "oidvector", reason: "an oidvector is ordered as an array is"},
	{sql: `oidvector|\[0:1\]`, theirs: `^=\[0:`, reason: "subscripts of arrays begin at 1"},
	{sql: `'(abc'::name|YQ==YQ==|-nan|0x10)`, ours: "^ERROR|^=-1", theirs: "^=", reason: "spellings that PostgreSQL accepts by accident or for history"},
	{names: "#> #>> json_extract_path json_extract_path_text", sql: `(u0000|ud83d").*NULL`, theirs: "^NULL", reason: "json's escapes are checked before a path's NULL"},
	{names: "::jsonpath", sql: `\w/\*|^\('\(1 \+ \$\) ?[.[?]`, rare: true, reason: "PostgreSQL 15 drops a word before a comment, and the parentheses of an operand with accessors"},
	{names: "::timetz", sql: `^\('\d{5,}-.*BC`, rare: true, reason: "it takes UTC for a day before its calendar begins"},
	{names: "to_date to_timestamp", ours: "^ERROR 2200[78]", theirs: `^=(\d{4}-.* BC|\d{7}-|2000-01-15 )`, rare: true,
		reason: "it makes a date of a negative or huge field, and of a day that its month lacks if no year is given"},
	{names: "::xid", ours: "22P02", reason: "PostgreSQL 15 reads any text as an xid"},
	{sql: `'(\+Infinity'\)::date|1 B')`, ours: "^=", theirs: "^ERROR", reason: "forms that PostgreSQL 16 added"},
	{sql: `"char"\)::(char\(4\)|bpchar)|\\400`, reason: `a "char" that is no character`},
	{sql: `^\('(P|99999999999x)|::jsonpath$|^"format".*(\d{19}|2562047788:)|json_\w+\(E'.*(u0000|ud83d")`, ours: "^ERROR", theirs: "^ERROR", reason: "a text with two faults is refused for the other one"},
}

func (tr *trial) excuse(version int) string {
	has := func(pattern, s string) bool { return regexp.MustCompile(pattern).MatchString(s) }
	for _, d := range deliberate {
		if d.correctedIn != 0 && version >= d.correctedIn {
			continue
		}
		if (d.names == "" || slices.Contains(words(d.names), tr.name)) && has(d.sql, tr.sql) && has(d.ours, tr.ours) && has(d.theirs, tr.theirs) {
			return d.reason
		}
	}
	return ""
}
