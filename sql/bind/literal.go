package bind

import (
	"strconv"
	"time"

	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
)

// Literals reads the literals whose value depends on a session's time zone, DateStyle or IntervalStyle.
type Literals struct {
	Session *expr.Ctx
	// Prepared, unless it is nil, is a statement whose own literals are read by PreparedIn, the settings of its PREPARE.
	Prepared   *parse.Statement
	PreparedIn *expr.Ctx
	// Used is set when a plan has such a value, and so holds for these settings only. Timed is set when a definition has a literal such as
	// 'today', so that its plan holds for one transaction.
	Used, Timed bool
	// Read has the time zone and the order of dates if a literal of a definition would have another value under another one.
	Read expr.SettingSet
}

// unusualZone has an offset that no session is likely to have.
var unusualZone = time.FixedZone("", 7*60)

// defaultLiterals reads an expression that is computed without a session.
func defaultLiterals() *Literals { return &Literals{Session: expr.InZone(nil)} }

// sessionLiteral reads a literal that parseLiteral left open. ok is false if it must be read when the statement runs. A definition reads
// each literal at once, and records a spelling that means the same in every session.
func (a *analyzer) sessionLiteral(text row.Value, to row.Type, loc int32) (v row.Value, ok bool, err error) {
	if named(to.OID) || named(row.ElementOf(to.OID)) {
		a.relationLiteral(text.Str(), to, loc)
		return row.Null, false, nil
	}
	l := a.o.Literals
	if l == nil {
		return row.Null, false, nil
	}
	cast, err := expr.NewCast(row.T(row.Unknown), to, expr.Explicit)
	if err != nil {
		return row.Null, false, err
	}
	session := l.Session
	if l.Prepared != nil && l.Prepared == a.st {
		session = l.PreparedIn
	}
	if v, err = cast(session, text); err != nil {
		return row.Null, false, err
	}
	// A literal such as 'today' depends on the clock, which shows if it has another value at a later time.
	later := *session
	later.Now = later.Now.Add(200*24*time.Hour + time.Minute) // in another season, too
	if other, err := cast(&later, text); err != nil || v.Text(to) != other.Text(to) {
		if a.spelled == nil {
			return row.Null, false, nil
		}
		l.Timed = true
	}
	l.Used = true
	if a.spelled != nil {
		a.spelled[loc] = string(row.Format{Location: l.Session.Location}.AppendText(nil, to, v))
		differsIn := func(other expr.Ctx) bool {
			w, err := cast(&other, text)
			return err != nil || v.Text(to) != w.Text(to)
		}
		elsewhere, reordered := *l.Session, *l.Session
		elsewhere.Location = unusualZone
		if differsIn(elsewhere) {
			l.Read |= expr.TimeZone
		}
		for _, reordered.Dates = range []row.DateOrder{row.MonthDayYear, row.DayMonthYear, row.YearMonthDay} {
			if differsIn(reordered) {
				l.Read |= expr.DateOrder
			}
		}
	}
	return v, true, nil
}

// isSessionless reports whether the text is a definition that must mean the same without the session that runs it.
func (a *analyzer) isSessionless() bool { return a.spelled != nil && !a.inBody }

// relationLiteral records the relation that a regclass literal of a stored text names.
func (a *analyzer) relationLiteral(name string, to row.Type, loc int32) {
	if _, err := strconv.ParseUint(name, 10, 32); err == nil || a.trace == nil || to.OID != row.RegClass {
		return
	}
	if path, err := expr.SplitName(name); err == nil && len(path) > 0 {
		rv := parse.RangeVar(path)
		if r := a.lookup(rv.Schemaname, rv.Relname); r != nil {
			a.trace.literals[loc] = r
		}
	}
}

// Respell writes the values of the literals into a copy of an expression that Expression has checked, so that no session reads them differently.
func (b *Binder) Respell(n *pg.Node) {
	parse.Walk(n.ProtoReflect(), func(m protoreflect.Message) {
		if fc, ok := m.Interface().(*pg.FuncCall); ok && b.a.called[fc.Location] != nil {
			r := b.a.called[fc.Location]
			fc.Funcname = []*pg.Node{pg.MakeStrNode(r.Qualifier()), pg.MakeStrNode(r.Name)}
		}
		if c, ok := m.Interface().(*pg.A_Const); ok && c.GetSval() != nil {
			if text, ok := b.a.spelled[c.Location]; ok {
				c.GetSval().Sval = text
			}
		}
	})
	b.a.ascii.spell(n)
}

// Settings returns the session's settings. The plan then holds for them only.
func (b *Binder) Settings() expr.Settings {
	l := b.a.o.Literals
	if l == nil {
		return expr.Settings{}
	}
	l.Used = true
	return l.Session.Settings()
}

// WithTypedLiterals returns an expression with a cast behind each literal, so that it keeps its value when a column gets another type.
func (b *Bound) WithTypedLiterals() (string, error) {
	return b.edited(func(t *textedit.Editor) {
		for at, typ := range b.a.trace.typed {
			i, ok := t.Index(at)
			if name := expr.FormatType(typ.OID, -1); ok && (i+1 == len(t.Tokens) || t.Tokens[i+1].Token != pg.Token_TYPECAST) {
				if typ.OID == row.BPChar { // character alone means character(1)
					name = "bpchar"
				}
				t.Replace(t.Tokens[i].End, t.Tokens[i].End, "::"+name)
			}
		}
	})
}
