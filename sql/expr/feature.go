package expr

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

// A Feature is an optional package that adds functions. Package features documents the rules.
type Feature struct {
	// Name is the package's name, shown in the error for a call to a function of a feature that is not linked in.
	Name string
	// FirstOID numbers the functions in their order. Each feature has a range of a hundred of its own, so that deleting
	// one changes no OID of another.
	FirstOID  row.OID
	Functions []Definition
	// Collations names the collations that the feature's function collation_key(text, text) knows.
	Collations func() []string
	// Locale checks the locale of a user's collation and returns its canonical form. collation_key knows it as "LOCALE@ID".
	Locale func(locale string) (string, error)
	// MapCase is upper, lower or initcap, by that name, in one of those collations.
	MapCase func(function, text, collation string) string
	// Member runs on each member of a cluster until ctx ends, for a feature whose files must be equal on all of them. It may be nil.
	Member func(ctx context.Context, l log.Log, folder string)
}

// Definition is a function that a feature adds. It has one of Scalar, Set and Aggregate.
type Definition struct {
	// Signature is "name(argument types) result type" in PostgreSQL's names; the last argument may be "variadic type".
	Signature string
	// Volatility must be Immutable for a function that live views may call.
	Volatility Volatility
	// Nullable functions are called with NULL arguments; others then give NULL, and aggregates skip the row.
	Nullable bool
	// Queries functions call Ctx.Env.Query. Env is nil where there is no session, as in views.
	Queries bool
	// Encrypted says that the arguments and the result of type bytea are encrypted integers.
	Encrypted bool
	// ExactFirst functions are chosen only for a first argument of exactly their type, so that they take no call from another overload.
	ExactFirst bool

	Scalar func(ctx *Ctx, args []row.Value) (row.Value, error)
	// Set gives the rows of a set-returning function, whose columns are Columns: "name type, name type". Without Columns
	// it is one column of the function's name.
	Set     func(ctx *Ctx, args []row.Value) ([]row.Row, error)
	Columns string
	// Aggregate makes the state of an aggregate over one group.
	Aggregate func() Accumulator
}

// featureFunctions maps each function of a feature to that feature, linked in or not, so that the error for a missing one can name it.
var featureFunctions = map[string]string{}

func init() {
	for feature, names := range map[string]string{
		"nlp":   "nl_to_sql nl_query ner sentiment detect_language summarize_entities",
		"dicom": "dicom_tags dicom_patient dicom_study dicom_series dicom_frames dicom_deidentify",
		"i18n":  "format_number format_currency format_date format_percent parse_number unaccent collation_key collated_min collated_max",
		"he":    "he_add he_sum he_lt he_eq he_key",
		"zk":    "log_root log_proof log_consistency zk_verify zk_claim",
	} {
		for _, name := range strings.Fields(names) {
			featureFunctions[name] = feature
		}
	}
}

// collations lists the collations that a feature provides. Without such a feature, texts are ordered only by their bytes.
var collations = func() []string { return nil }

// Collations names the collations beside byte order, sorted.
func Collations() []string { return collations() }

// HasCollation reports whether there is one of that name.
func HasCollation(name string) bool {
	_, found := slices.BinarySearch(collations(), name)
	return found
}

// collationLocale is Locale of the feature that has the collations.
var collationLocale = func(string) (string, error) {
	return "", errs.SQL(codes.FeatureNotSupported, "this program was built without the feature i18n")
}

// CollationLocale checks the locale of a user's collation and returns its canonical form.
func CollationLocale(locale string) (string, error) { return collationLocale(locale) }

// Register adds a feature's functions. It is called from the init of the feature's package alone: the registry is read
// without a lock once the program runs.
func Register(f Feature) {
	if f.Member != nil {
		members[f.Name] = f.Member
	}
	if f.Collations != nil {
		collations, mapCase, collationLocale = f.Collations, f.MapCase, f.Locale
	}
	for i, d := range f.Functions {
		def := def{sig: d.Signature, traits: map[Volatility]traits{Stable: stable, Volatile: volatile}[d.Volatility]}
		if d.Nullable {
			def.traits |= nullable
		}
		switch {
		case d.Scalar != nil:
			def.eval = d.Scalar
		case d.Set != nil:
			def.eval = setFunc{columns: d.Columns, set: d.Set}
		case d.Aggregate != nil:
			def.eval = aggregate(func([]row.Type, row.Type) Accumulator { return d.Aggregate() })
		}
		fn := def.parse()
		if featureFunctions[fn.Name] != f.Name {
			panic(fmt.Sprintf("expr: featureFunctions does not name %s of feature %s", fn.Name, f.Name))
		}
		fn.OID, fn.Queries, fn.Encrypted, fn.exactFirst = f.FirstOID+row.OID(i), d.Queries, d.Encrypted, d.ExactFirst
		encrypts = encrypts || d.Encrypted
		byName[fn.Name] = append(byName[fn.Name], fn)
		functions = append(functions, fn)
	}
}
