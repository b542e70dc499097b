package expr

import (
	"strings"
	"sync"

	"github.com/miracledb/miracledb/internal/regex"
	"github.com/miracledb/miracledb/internal/row"
)

// takesRegexp reports whether the second argument of a function is a regular expression.
func takesRegexp(f *Func) bool {
	if f.Routine != nil || len(f.Args) < 2 || f.Args[1] != row.Text {
		return false
	}
	switch f.Name {
	case "~", "!~", "~*", "!~*":
		return true
	case "substring":
		return len(f.Args) == 2
	}
	return strings.HasPrefix(f.Name, "regexp_")
}

// RefusingGoSyntax returns the function for a call in new SQL, where a regular expression must have PostgreSQL's syntax. It checks a
// constant pattern at once, so that no definition stores it. For any other pattern it returns a variant of f that checks each value.
// args is nil if they are not known. Errors: 2201B.
func RefusingGoSyntax(f *Func, args []Expr) (*Func, error) {
	if !takesRegexp(f) {
		return f, nil
	}
	if args == nil {
		return checkingVariant(f), nil
	}
	pattern, isKnown := KnownValue(args[1])
	if isKnown && !goSyntax.MatchString(pattern.Str()) {
		return f, nil
	}
	flags := row.NewText("")
	if i := flagsArgument(f); i >= 0 && isKnown {
		flags, isKnown = KnownValue(args[i])
	}
	if !isKnown {
		return checkingVariant(f), nil
	}
	return f, refuseGoSyntax(pattern.Str(), flags.Str())
}

// flagsArgument returns the index of the flags among the arguments of a function that takes a regular expression, or -1.
func flagsArgument(f *Func) int {
	for i := len(f.Args) - 1; i >= 2; i-- {
		isReplacement := i == 2 && f.Name == "regexp_replace"
		if f.Args[i] == row.Text && !isReplacement {
			return i
		}
	}
	return -1
}

// refuseGoSyntax returns PostgreSQL's error for a pattern that only the matcher of earlier releases accepts. The call reports other errors.
func refuseGoSyntax(pattern, flags string) error {
	flags = strings.ReplaceAll(flags, "g", "")
	re, _ := compileRegexp(nil, pattern, flags)
	if _, isReleased := re.(regex.Released); !isReleased {
		return nil
	}
	_, err := regex.Compile(pattern, flags)
	return err
}

// checkingVariants has one variant for each function, because expressions are equal only if they have the same *Func.
var checkingVariants sync.Map

func checkingVariant(f *Func) *Func {
	if known, ok := checkingVariants.Load(f); ok {
		return known.(*Func)
	}
	variant := *f
	variant.Eval, variant.Set = checkingPattern(f, f.Eval), checkingPattern(f, f.Set)
	known, _ := checkingVariants.LoadOrStore(f, &variant)
	return known.(*Func)
}

func checkingPattern[Result any](f *Func, eval func(*Ctx, []row.Value) (Result, error)) func(*Ctx, []row.Value) (Result, error) {
	if eval == nil {
		return nil
	}
	flagsAt := flagsArgument(f)
	return func(ctx *Ctx, args []row.Value) (none Result, _ error) {
		flags := ""
		if flagsAt >= 0 {
			flags = args[flagsAt].Str()
		}
		if err := refuseGoSyntax(args[1].Str(), flags); err != nil {
			return none, err
		}
		return eval(ctx, args)
	}
}
