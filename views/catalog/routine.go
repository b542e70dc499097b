package catalog

import (
	"bytes"
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

// RoutineKind is what a routine is called in messages.
type RoutineKind string

// The kinds.
const (
	Function  RoutineKind = "function"
	Procedure RoutineKind = "procedure"
	Aggregate RoutineKind = "aggregate"
)

// Routine is a function, procedure or aggregate that a user created. Its id is its OID. It is immutable once published.
type Routine struct {
	ID delta.RelationID `json:"id"`
	// Since is the Position of this definition. A Catalog sets it.
	Since log.Position `json:"-"`
	// Database is 0 for DatabaseName.
	Database delta.RelationID `json:"database,omitempty"`
	Schema   string           `json:"schema"`
	Name     string           `json:"name"`
	// FirstSchema is the name that its schema had before that was renamed, or "". Plans keep that name, because checkpoints depend on it.
	FirstSchema string      `json:"first_schema,omitempty"`
	Kind        RoutineKind `json:"kind"`
	Params      []Param     `json:"params,omitempty"`
	// Result is record for a routine with several output parameters.
	Result TypeRef `json:"result"`
	Set    bool    `json:"set,omitempty"`
	// Language is sql or plpgsql, and internal for an aggregate.
	Language string `json:"language"`
	Body     string `json:"body,omitempty"`
	// StandardBody is the same body as RETURN or BEGIN ATOMIC, if it was written so.
	StandardBody string `json:"standard_body,omitempty"`
	// Uses is what the names in a standard body were resolved to when the routine was created.
	Uses BodyUses `json:"uses,omitzero"`
	// Volatility is immutable, stable or volatile.
	Volatility      string `json:"volatility"`
	Strict          bool   `json:"strict,omitempty"`
	SecurityDefiner bool   `json:"security_definer,omitempty"`
	// Settings are in effect during a call. Each has the form name=value.
	Settings []string `json:"settings,omitempty"`
	// Fold is set for an aggregate.
	Fold Fold `json:"fold,omitzero"`
	RoutineNotes
	Access
}

// RoutineNotes are the parts of a routine's definition that change no result.
type RoutineNotes struct {
	Comment   string  `json:"comment,omitempty"`
	Parallel  string  `json:"parallel,omitempty"`
	Leakproof bool    `json:"leakproof,omitempty"`
	Cost      float64 `json:"cost,omitempty"`
	Rows      float64 `json:"rows,omitempty"`
	// RefusesGoSyntax makes a regular expression without PostgreSQL's syntax an error. Releases up to 0.20270105 do not set it.
	RefusesGoSyntax bool `json:"refuses_go_syntax,omitempty"`
}

// Fold is how an aggregate is computed. Step, Final and Combine are the names of functions as a stored text has them.
type Fold struct {
	State   TypeRef `json:"state"`
	Initial *string `json:"initial,omitempty"`
	Step    string  `json:"step"`
	Final   string  `json:"final,omitempty"`
	// Combine is shown in the system catalogs, and never called.
	Combine string `json:"combine,omitempty"`
}

// TypeRef is the OID of a type in pg_type. A routine refers to its types, because the fields of a composite type may change.
type TypeRef = row.OID

// ParamMode is a letter of pg_proc.proargmodes.
type ParamMode string

// The modes.
const (
	In          ParamMode = "i"
	Out         ParamMode = "o"
	InOut       ParamMode = "b"
	Variadic    ParamMode = "v"
	TableColumn ParamMode = "t"
)

// Param is a parameter of a routine.
type Param struct {
	Name string    `json:"name,omitempty"`
	Mode ParamMode `json:"mode"`
	Type TypeRef   `json:"type"`
	// Default is a stored expression, or "".
	Default string `json:"default,omitempty"`
}

// IsInput reports whether the caller provides the parameter's value.
func (p Param) IsInput() bool { return p.Mode != Out && p.Mode != TableColumn }

// IsOutput reports whether the parameter is a part of the result.
func (p Param) IsOutput() bool { return p.Mode != In && p.Mode != Variadic }

// Inputs returns the parameters that identify the routine among those of its name.
func (r *Routine) Inputs() []Param {
	return slices.DeleteFunc(slices.Clone(r.Params), func(p Param) bool { return !p.IsInput() })
}

// Outputs returns the parameters that make up the result.
func (r *Routine) Outputs() []Param {
	return slices.DeleteFunc(slices.Clone(r.Params), func(p Param) bool { return !p.IsOutput() })
}

// Types lists the types that the routine's declaration names.
func (r *Routine) Types() []TypeRef {
	list := []TypeRef{r.Result}
	if r.Kind == Aggregate {
		list = append(list, r.Fold.State)
	}
	for _, p := range r.Params {
		list = append(list, p.Type)
	}
	return list
}

// Needs lists the routines that the declaration or a standard body names. Names in a quoted body are resolved when it runs.
func (r *Routine) Needs() []delta.RelationID {
	return append(r.DeclaredCalls(), CalledIn(r.StandardBody)...)
}

// DeclaredCalls lists the routines that the defaults of parameters call, and the functions of an aggregate.
func (r *Routine) DeclaredCalls() []delta.RelationID {
	ids := CalledIn(r.Fold.Step + " " + r.Fold.Final + " " + r.Fold.Combine)
	for _, p := range r.Params {
		ids = append(ids, CalledIn(p.Default)...)
	}
	return ids
}

// SameBehavior reports whether two definitions differ at most in their notes and privileges.
func (r *Routine) SameBehavior(other *Routine) bool {
	same := *other
	same.RoutineNotes, same.Access = r.RoutineNotes, r.Access
	a, _ := json.Marshal(r)
	b, _ := json.Marshal(&same)
	return bytes.Equal(a, b)
}

// Stored SQL text calls a routine as "routine 16400".name(…). The id in the qualifier selects the routine, so neither a rename nor a new
// overload changes what the text means. The name only names the call's output column.
const routineQualifier = "routine "

var storedCall = regexp.MustCompile(`"routine ([0-9]+)"\.((?:"[^"]*")+|[^\s("]+)`)

// WithoutQualifiers returns a stored text for a message, with each routine under its bare name.
func WithoutQualifiers(text string) string { return storedCall.ReplaceAllString(text, "$2") }

// Qualifier is what a stored text has in the place of the routine's schema.
func (r *Routine) Qualifier() string { return routineQualifier + strconv.FormatUint(uint64(r.ID), 10) }

// QualifiedRoutine is the inverse of Qualifier.
func QualifiedRoutine(schema string) (delta.RelationID, bool) {
	digits, ok := strings.CutPrefix(schema, routineQualifier)
	if !ok {
		return 0, false
	}
	id, err := strconv.ParseUint(digits, 10, 32)
	return delta.RelationID(id), err == nil
}

// CalledIn lists the routines that a stored text calls.
func CalledIn(text string) (ids []delta.RelationID) {
	if !strings.Contains(text, routineQualifier) {
		return nil
	}
	for _, m := range storedCall.FindAllStringSubmatch(text, -1) {
		id, _ := QualifiedRoutine(routineQualifier + m[1])
		ids = append(ids, id)
	}
	return ids
}

// WithRoutineNames converts stored SQL text, which refers to routines by id, for display: it replaces each reference by the result of name.
// A reference to a routine that the snapshot lacks is left unchanged.
func (s *Snapshot) WithRoutineNames(text string, name func(*Routine) string) string {
	return storedCall.ReplaceAllStringFunc(text, func(call string) string {
		if r := s.Routine(CalledIn(call)[0]); r != nil {
			return name(r)
		}
		return call
	})
}

// applyRoutine applies the record of a routine to s, which is the caller's own copy of before.
func (s *Snapshot) applyRoutine(before *Snapshot, r *Record) {
	old := s.Routine(r.ID)
	if old != nil {
		s.overloads.set(old.key(), slices.DeleteFunc(slices.Clone(s.overloads.at(old.key())), func(o *Routine) bool { return o == old }))
		if len(s.overloads.at(old.key())) == 0 {
			s.overloads.delete(old.key())
		}
	}
	if r.Dropped {
		s.routines.delete(r.ID)
		return
	}
	s.routines.set(r.ID, r.Routine)
	s.overloads.set(r.Routine.key(), append(slices.Clip(s.overloads.at(r.Routine.key())), r.Routine))
	keepsSignature := old != nil && old.key() == r.Routine.key() && slices.Equal(old.Types(), r.Routine.Types())
	if old == nil || keepsSignature {
		s.acrossRoutines = before.acrossRoutines
	}
}

func (r *Routine) key() qualifiedName { return qualifiedName{r.Database, r.Schema, r.Name} }

// Routine returns the routine of an id, or nil.
func (s *Snapshot) Routine(id delta.RelationID) *Routine { return s.routines.at(id) }

// HasRoutines reports whether any database may have a routine or a trigger.
func (s *Snapshot) HasRoutines() bool { return s.routines.len() > 0 || s.builtinTriggers }

// Overloads returns the routines of a name. The caller must not change the list.
func (s *Snapshot) Overloads(schema, routine string) []*Routine {
	return s.overloads.at(qualifiedName{s.database, schema, routine})
}

// Routines lists the routines of the snapshot's database by id.
func (s *Snapshot) Routines() []*Routine {
	list := slices.SortedFunc(s.routines.values, func(a, b *Routine) int { return cmp.Compare(a.ID, b.ID) })
	return slices.DeleteFunc(list, func(r *Routine) bool { return r.Database != s.database })
}

// Derived returns what compute derives from the snapshot, and keeps it under a key for as long as the snapshot lives.
func Derived[T any](s *Snapshot, key any, compute func() T) T {
	return derive(&s.cache.derived, key, compute)
}

// DerivedAcrossRoutines is Derived for results that stay valid when a routine is created, or is replaced by one with the same types. All
// databases share the keys.
func DerivedAcrossRoutines[T any](s *Snapshot, key any, compute func() T) T {
	return derive(s.acrossRoutines, key, compute)
}

func derive[T any](known *sync.Map, key any, compute func() T) T {
	v, ok := known.Load(key)
	if !ok {
		v, _ = known.LoadOrStore(key, compute())
	}
	return v.(T)
}
