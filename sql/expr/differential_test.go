package expr

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/testenv"
)

// samples are the values that functions are tried with, by type; NULL is added.
var samples = map[row.OID][]string{
	row.Bool:        {"t", "f"},
	row.Int2:        {"0", "1", "-1", "32767", "-32768", "7"},
	row.Int4:        {"0", "1", "-1", "2147483647", "-2147483648", "3", "12", "2020"},
	row.Int8:        {"0", "1", "-1", "9223372036854775807", "-9223372036854775808", "42", "1000000007"},
	row.Float4:      {"0", "1.5", "-2.25", "1e30", "NaN", "Infinity", "0.1", "3.4e38"},
	row.Float8:      {"0", "1.5", "-2.25", "1e300", "NaN", "-Infinity", "0.1", "123456789.987", "0.5"},
	row.Numeric:     {"0", "1", "-1.50", "123456789012345678901234567890.5", "0.0000001", "NaN", "Infinity", "3.14159", "99999999999999999999", "10", "2.5", "0.00"},
	row.Text:        {"", "abc", "ABC", "Hello, World", "äöü€", "a.b.c", "1", "%b_", "  x ", "hour", "month", "2020-02-30", "a b c", "x''y", "dow"},
	row.VarChar:     {"abc", "x "},
	row.BPChar:      {"abc", "abc  ", ""},
	row.Name:        {"abc", "public"},
	row.Char:        {"a", ""},
	row.Bytea:       {`\x`, `\x00ff`, `\x616263`},
	row.Date:        {"2020-02-29", "1999-12-31", "infinity", "0044-03-15 BC", "2024-01-01"},
	row.Time:        {"00:00:00", "12:34:56.789", "23:59:59.999999"},
	row.TimeTZ:      {"12:34:56+02", "00:00:00-05"},
	row.Timestamp:   {"2020-02-29 12:34:56.789", "1999-12-31 23:59:59", "infinity", "-infinity", "2024-07-01 00:00:00", "0001-01-01 00:00:00 BC"},
	row.TimestampTZ: {"2020-02-29 12:34:56.789+00", "1999-12-31 23:59:59+05", "-infinity", "2024-03-31 01:30:00+00", "2024-10-27 00:30:00+00"},
	row.Interval:    {"1 day", "-1 month 2 days 03:04:05.678", "00:00:00", "13 months", "1 year 2 mons 40 days 30:00:00", "15 minutes"},
	row.UUID:        {"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000000"},
	row.JSON:        {`{"a":1,"b":[1,2,{"c":null}]}`, `[1,"x",null,true]`, `"s"`, `null`, `{"a": {"b":"x"}, "n":1.50}`},
	row.JSONB:       {`{"a":1,"b":[1,2,{"c":null}]}`, `[1,"x",null,true]`, `"s"`, `null`, `{"a": {"b":"x"}, "n":1.50}`, `{}`, `[]`, `5`, `{"a":1}`},
	row.Oid:         {"0", "25", "4294967295"},
	1007:            {"{}", "{1,2,3}", "{3,NULL,1}", "{{1,2},{3,4}}", "{2}"},
	1009:            {"{}", "{a,b}", "{a,NULL,\"c d\"}", "{b}", "{a,b,c,d}"},
	1022:            {"{0.1,0.5,0.9}"},
	row.OidVector:   {"1 2", ""},
	row.XID:         {"1", "2"},
	row.Inet:        row.Describe(row.Inet).Samples,
	row.CIDR: append([]string{"10.1.128.0/17", "1::/16", "::/48", "0:1::/32", "1:0:0:2::/80", "1:0:2::/127", "::ffff:1.2.3.0/120", "::ffff:1.0.0.0/104", "::1.2.3.4/128"},
		row.Describe(row.CIDR).Samples...),
}

// dateTemplates and numberTemplates are what to_char is tried with.
var (
	dateTemplates = []string{"YYYY-MM-DD HH24:MI:SS", "Dy, DD Mon YYYY", "FMDay, FMDDth FMMonth YYYY", "Month", "HH12:MI:SS.MS AM", "YY/Q/WW/IW/IYYY",
		"DDD D ID J", "US MS FF3 SSSS", "TZ OF TZH:TZM", "\"at\" HH24\"h\"", "RM FMRM", "CC BC Y,YYY", "day DAY Dy dy", "mon MON Mon", "W"}
	numberTemplates = []string{"999", "FM999", "000", "999.99", "FM999.99", "9,999,999", "S999", "999S", "MI99", "99MI", "PL99", "SG99", "99PR",
		"0999.9", "FM0999.90", "9.99EEEE", "RN", "FMRN", "99th", "999D99", "9G999", "99V9", "L99", "$99.9", "999999999999999"}
)

// valuesFor are the values that argument i of f is tried with.
func valuesFor(f *Func, i int, t row.OID) []string {
	switch {
	case f.Name != "to_char" || i == 0:
		return samples[t]
	case category(f.Args[0]) == 'N':
		return numberTemplates
	}
	return dateTemplates
}

// polymorphs gives concrete types for a signature's polymorphic ones, in turn.
var polymorphs = []struct{ elem, array row.OID }{{row.Int4, 1007}, {row.Text, 1009}}

func concrete(oid row.OID, p int) row.OID {
	switch oid {
	case AnyElement, AnyNonArray, AnyCompatible, AnyOID:
		return polymorphs[p].elem
	case row.AnyArray, AnyCompatibleArray:
		return polymorphs[p].array
	}
	return oid
}

// skipped are functions whose answers cannot equal PostgreSQL's here, with the reason.
var skipped = map[string]string{
	"random": "volatile", "gen_random_uuid": "volatile", "uuid_generate_v1": "volatile",
	"uuid_generate_v1mc": "volatile", "uuid_generate_v4": "volatile", "gen_random_bytes": "volatile", "clock_timestamp": "volatile", "timeofday": "volatile", "now": "clock", "age": "clock",
	"transaction_timestamp": "clock", "statement_timestamp": "clock", "version": "ours", "pg_backend_pid": "ours", "txid_current": "ours",
	"hashint2": "other hash", "hashint4": "other hash", "hashint8": "other hash", "hashtext": "other hash", "hashint4extended": "other hash",
	"hashint8extended": "other hash", "hashtextextended": "other hash", "pg_column_size": "other storage", "time_bucket": "ours",
	"approx_percentile": "ours", "distinct_count": "ours",
	"pg_sleep": "sleeps", "pg_notify": "session", "current_query": "session", "set_config": "session", "current_setting": "session",
	"to_regclass": "catalog", "to_regtype": "catalog", "to_regproc": "catalog", "to_regnamespace": "catalog", "to_regrole": "catalog",
	"pg_char_to_encoding": "encodings", "pg_jit_available": "ours", "pg_my_temp_schema": "ours", "format_type": "row's own test", "getdatabaseencoding": "", "repeat": "large", "make_interval": "overflows in PostgreSQL", "lpad": "large", "rpad": "large", "factorial": "large", "array_fill": "large",
	"convert_to": "encodings", "convert_from": "encodings", "pg_encoding_to_char": "encodings", "row_security_active": "catalog",
	"like_escape": "", "make_timestamptz": "", "current_user": "", "session_user": "", "current_schema": "", "current_schemas": "", "current_database": "",
	"pg_postmaster_start_time": "", "pg_conf_load_time": "", "row_to_json": "names", "timezone": "tested apart", "to_number": "", "pg_is_other_temp_schema": "",
}

// quirks are how many of a function's calls may differ, with the reason.
var quirks = map[string]int{
	"to_char":        75, // fields that overflow their template, intervals as dates, years BC by ISO week
	"width_bucket":   2,  // bounds so far apart that PostgreSQL's float arithmetic rounds up
	"^":              2,  // a power beyond the format: another error
	"-":              5,  // an IPv6 address minus the least bigint, which PostgreSQL negates to itself
	"pow":            1,
	"pg_size_pretty": 1,
	"to_timestamp":   2, // a day of the week without a week
	"to_date":        2,
}

type trial struct {
	f      *Func
	types  []row.Type
	values []row.Value
	sql    string
}

// trials makes the calls to try for one function.
func trials(f *Func, rng *rand.Rand, most int) []trial {
	var out []trial
	for p := range polymorphs {
		types := make([]row.Type, 0, len(f.Args)+2)
		for _, a := range f.Args {
			types = append(types, row.T(concrete(a, p)))
		}
		if f.Variadic != 0 {
			types = append(types, row.T(concrete(f.Variadic, p)), row.T(concrete(f.Variadic, p)))
		}
		total := 1
		for i, t := range types {
			n := len(valuesFor(f, i, t.OID))
			if n == 0 {
				return nil
			}
			total *= n + 1
		}
		if f.Name == "to_char" {
			most = 10 * most
		}
		for n := range min(total, most) {
			pick := n
			if total > most {
				pick = rng.IntN(total)
			}
			tr := trial{f: f, types: types}
			var args []string
			for j, t := range types {
				list := valuesFor(f, j, t.OID)
				i := pick % (len(list) + 1)
				pick /= len(list) + 1
				if i == len(list) {
					tr.values = append(tr.values, row.Null)
					args = append(args, "NULL::"+t.String())
					continue
				}
				text := strings.ReplaceAll(list[i], "''", "'")
				v, err := row.ParseText(t, text)
				if err != nil {
					panic(fmt.Sprint(t, " ", text, ": ", err))
				}
				tr.values = append(tr.values, v)
				args = append(args, "'"+strings.ReplaceAll(text, "'", "''")+"'::"+t.String())
			}
			switch {
			case f.Name == "extract":
				tr.sql = "pg_catalog.extract(" + strings.Join(args, ", ") + ")"
			case f.IsOperator() && len(args) == 1:
				tr.sql = f.Name + " " + args[0]
			case f.IsOperator():
				tr.sql = args[0] + " " + f.Name + " " + args[1]
			case f.Name == "position", f.Name == "substring", f.Name == "overlay", f.Name == "normalize", f.Name == "overlaps":
				tr.sql = "pg_catalog." + f.Name + "(" + strings.Join(args, ", ") + ")"
			default:
				tr.sql = `"` + f.Name + `"(` + strings.Join(args, ", ") + ")"
			}
			out = append(out, tr)
		}
		if !slices.ContainsFunc(append(slices.Clone(f.Args), f.Variadic), func(o row.OID) bool { return generic(o) || o == AnyOID }) {
			break
		}
	}
	return out
}

// attempt defines a function in PostgreSQL that evaluates a text and gives its value's text or the SQLSTATE.
const attempt = `create or replace function pg_temp.attempt(q text) returns text language plpgsql as $$
declare r text;
begin
  execute 'select (' || q || ')::text' into r;
  return coalesce('=' || r, 'NULL');
exception when others then
  return 'ERROR ' || sqlstate || ' ' || sqlerrm;
end $$`

// ask evaluates expressions in PostgreSQL.
func ask(t testing.TB, conn *pgx.Conn, queries []string) []string {
	t.Helper()
	rows, err := conn.Query(context.Background(), "select pg_temp.attempt(q) from unnest($1::text[]) with ordinality u(q, n) order by n", queries)
	if err != nil {
		t.Fatal(err)
	}
	out, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func result(ctx *Ctx, t row.Type, v row.Value, err error) string {
	if err != nil {
		var e *errs.Error
		if errors.As(err, &e) {
			return "ERROR " + string(e.State) + " " + e.Message
		}
		return "ERROR ? " + err.Error()
	}
	if v.IsNull() {
		return "NULL"
	}
	s, err := OutputText(ctx, t, v)
	if err != nil {
		return result(ctx, t, row.Null, err)
	}
	return "=" + s
}

// agree compares answers: errors by SQLSTATE, floats of transcendental functions by 13 digits.
func agree(ours, theirs string) bool {
	if ours == theirs {
		return true
	}
	if strings.HasPrefix(ours, "ERROR ") && strings.HasPrefix(theirs, "ERROR ") {
		return ours[6:11] == theirs[6:11]
	}
	var a, b float64
	if n, _ := fmt.Sscanf(ours, "=%g", &a); n != 1 || !strings.ContainsAny(ours, ".e") {
		return false
	}
	if n, _ := fmt.Sscanf(theirs, "=%g", &b); n != 1 || len(ours) < 15 || len(ours) > 24 {
		return false
	}
	return a != 0 && (a-b)/a < 1e-13 && (b-a)/a < 1e-13
}

// TestFunctionsAgainstPostgres calls every scalar function and operator with sample values here and in PostgreSQL.
func TestFunctionsAgainstPostgres(t *testing.T) {
	conn := connect(t)
	berlin, err := time.LoadLocation("Europe/Berlin")
	testenv.Need(t, "time zones (tzdata)", err)
	if _, err := conn.Exec(context.Background(), attempt+"; set timezone = 'Europe/Berlin'"); err != nil {
		t.Fatal(err)
	}
	only := os.Getenv("EXPR_ONLY")
	now := time.Date(2024, 5, 6, 7, 8, 9, 0, time.UTC)
	ctx := &Ctx{Location: berlin, Now: now, StatementTime: now}
	total, wrong := 0, 0
	allowed := maps.Clone(quirks)
	for _, f := range Functions() {
		if _, skip := skipped[f.Name]; skip || f.Kind != ScalarFunc || f.OID >= firstOwnOID || isCatalog(f) || only != "" && f.Name != only {
			continue
		}
		list := trials(f, rand.New(rand.NewPCG(1, uint64(f.OID))), 60)
		queries := make([]string, len(list))
		for i := range list {
			queries[i] = list[i].sql
		}
		if len(queries) == 0 {
			continue
		}
		answers := ask(t, conn, queries)
		var differ []string
		for i, tr := range list {
			total++
			call := &Call{Func: f, Typ: row.T(f.Ret)}
			_, castTo, ret, err := Resolve(f.Name, tr.types, false)
			if f.IsOperator() {
				left := row.Type{}
				if len(tr.types) == 2 {
					left = tr.types[0]
				}
				_, castTo, ret, err = ResolveOperator(f.Name, left, tr.types[len(tr.types)-1])
			}
			if err != nil {
				t.Errorf("%s: %v", tr.sql, err)
				continue
			}
			call.Typ = ret
			for j := range tr.types {
				call.Args = append(call.Args, &Const{Value: tr.values[j], Typ: castTo[j]})
			}
			eval, err := Compile(call)
			var v row.Value
			if err == nil {
				v, err = eval(ctx, nil)
			}
			if ours := result(ctx, ret, v, err); !agree(ours, answers[i]) {
				differ = append(differ, fmt.Sprintf("%s\n  ours   %s\n  theirs %s", tr.sql, ours, answers[i]))
			}
		}
		wrong += len(differ)
		if allowed[f.Name] -= len(differ); allowed[f.Name] < 0 {
			t.Errorf("%s: %d calls differ:\n%s", f.Name, len(differ), strings.Join(differ[:min(4, len(differ))], "\n"))
		}
	}
	t.Logf("%d calls, %d differ", total, wrong)
}

func isCatalog(f *Func) bool {
	for _, d := range catalogFuncs {
		if strings.HasPrefix(d.sig, f.Name+"(") {
			return true
		}
	}
	return false
}

// TestCastsAgainstPostgres casts every sample value to every type, explicitly, here and in PostgreSQL.
func TestCastsAgainstPostgres(t *testing.T) {
	conn := connect(t)
	berlin, err := time.LoadLocation("Europe/Berlin")
	testenv.Need(t, "time zones (tzdata)", err)
	if _, err := conn.Exec(context.Background(), attempt+"; set timezone = 'Europe/Berlin'"); err != nil {
		t.Fatal(err)
	}
	now := time.Date(2024, 5, 6, 7, 8, 9, 0, time.UTC)
	ctx := &Ctx{Location: berlin, Now: now, StatementTime: now}
	targets := []row.Type{}
	for oid := range samples {
		targets = append(targets, row.T(oid))
	}
	for _, name := range []string{"varchar(3)", "char(4)", "numeric(6,2)", "timestamp(0)", "time(1)", "int[]", "text[]", "numeric(3,-1)"} {
		if typ, ok := row.TypeByName(name); ok {
			targets = append(targets, typ)
		}
	}
	texts := append([]string{"12", " 1.5 ", "true", "2020-01-02", "2020-01-02 03:04:05+06", "1 day", "{1,2}", "a0eebc999c0b4ef8bb6d6bb9bd380a11", `{"b":1, "a":2}`,
		"NaN", "-7", "1e3", "2147483648", "04:05", "infinity"}, samples[row.Text]...)
	total, wrong := 0, 0
	var differ []string
	for from, list := range samples {
		if from == row.Text {
			list = texts
		}
		for _, to := range targets {
			var queries []string
			for _, s := range list {
				queries = append(queries, "('"+strings.ReplaceAll(strings.ReplaceAll(s, "''", "'"), "'", "''")+"'::"+row.T(from).String()+")::"+to.String())
			}
			answers := ask(t, conn, queries)
			for i, s := range list {
				total++
				v, err := row.ParseText(row.T(from), strings.ReplaceAll(s, "''", "'"))
				if err != nil {
					t.Fatal(from, s, err)
				}
				if !CanCast(from, to.OID, Explicit) {
					v, err = row.Null, errs.SQL("42846", "cannot cast")
				} else if cast, e := NewCast(row.T(from), to, Explicit); e != nil {
					v, err = row.Null, e
				} else if cast != nil {
					v, err = cast(ctx, v)
				}
				if ours := result(ctx, to, v, err); !agree(ours, answers[i]) {
					wrong++
					differ = append(differ, fmt.Sprintf("%s\n  ours   %s\n  theirs %s", queries[i], ours, answers[i]))
				}
			}
		}
	}
	// What is left: which of two errors a malformed date raises, xid's input of nonsense, "char" beyond ASCII, the lower
	// bound 0 of an oidvector as an array, and time with time zone's offset today.
	if t.Logf("%d casts, %d differ", total, wrong); wrong > 60 {
		t.Errorf("%d casts differ:\n%s", wrong, strings.Join(differ, "\n"))
	}
}
