package parse

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// PatternKind is the kind of a Pattern.
type PatternKind uint8

// The kinds.
const (
	PatternVariable PatternKind = iota
	PatternConcatenation
	PatternAlternation
	PatternPermutation
	PatternRepetition
	PatternExclusion
	PatternStart
	PatternEnd
)

// Unlimited is the Max of a repetition without an upper bound.
const Unlimited = -1

// Pattern is a regular expression over the rows of a partition.
type Pattern struct {
	Kind     PatternKind
	Variable Name
	// Parts are the operands. A repetition and an exclusion have one, and the empty pattern is a concatenation of none.
	Parts     []*Pattern
	Min, Max  int
	Reluctant bool
}

// String writes the pattern as SQL.
func (t *Pattern) String() string {
	parts := make([]string, len(t.Parts))
	for i, part := range t.Parts {
		parts[i] = part.String()
		isCompound := part.Kind == PatternAlternation || part.Kind == PatternConcatenation
		isNestedRepetition := t.Kind == PatternRepetition && part.Kind == PatternRepetition
		if isCompound || isNestedRepetition {
			parts[i] = "(" + parts[i] + ")"
		}
	}
	switch t.Kind {
	case PatternVariable:
		return t.Variable.Label
	case PatternStart:
		return "^"
	case PatternEnd:
		return "$"
	case PatternAlternation:
		return strings.Join(parts, " | ")
	case PatternPermutation:
		return "PERMUTE(" + strings.Join(parts, ", ") + ")"
	case PatternExclusion:
		return "{- " + parts[0] + " -}"
	case PatternRepetition:
		return parts[0] + t.quantifier()
	}
	return strings.Join(parts, " ")
}

func (t *Pattern) quantifier() string {
	symbols := map[[2]int]string{{0, Unlimited}: "*", {1, Unlimited}: "+", {0, 1}: "?"}
	text := symbols[[2]int{t.Min, t.Max}]
	if text == "" {
		// An unlimited Max is left out, as in {2,}.
		text = strings.Replace(fmt.Sprintf("{%d,%d}", t.Min, t.Max), strconv.Itoa(Unlimited), "", 1)
	}
	if t.Reluctant {
		text += "?"
	}
	return text
}

// combine returns the only part, or the parts under one operator.
func combine(kind PatternKind, parts []*Pattern) *Pattern {
	if len(parts) == 1 {
		return parts[0]
	}
	return &Pattern{Kind: kind, Parts: parts}
}

func (p *clauseParser) parseAlternation() *Pattern {
	var choices []*Pattern
	for more := true; more; more = p.accept("|") {
		parts := []*Pattern{p.parseQuantifier(p.parsePrimary())}
		for p.peek().name || p.sees("(") || p.sees("^") || p.sees("$") || p.sees("{", "-") {
			parts = append(parts, p.parseQuantifier(p.parsePrimary()))
		}
		choices = append(choices, combine(PatternConcatenation, parts))
	}
	return combine(PatternAlternation, choices)
}

func (p *clauseParser) parsePrimary() *Pattern {
	switch {
	case p.accept("^"):
		return &Pattern{Kind: PatternStart}
	case p.accept("$"):
		return &Pattern{Kind: PatternEnd}
	case p.accept("(", ")"):
		return &Pattern{Kind: PatternConcatenation}
	case p.accept("("):
		defer p.expect(")")
		return p.parseAlternation()
	case p.accept("{", "-"):
		defer p.expect("-", "}")
		return &Pattern{Kind: PatternExclusion, Parts: []*Pattern{p.parseAlternation()}}
	case p.accept("permute", "("):
		defer p.expect(")")
		t := &Pattern{Kind: PatternPermutation}
		for more := true; more; more = p.accept(",") {
			t.Parts = append(t.Parts, p.parseAlternation())
		}
		return t
	}
	return &Pattern{Variable: p.parseName()}
}

func (p *clauseParser) parseQuantifier(of *Pattern) *Pattern {
	t, first := &Pattern{Kind: PatternRepetition, Parts: []*Pattern{of}, Max: Unlimited}, p.peek()
	switch {
	case p.accept("*"):
	case p.accept("+"):
		t.Min = 1
	case p.accept("?"):
		t.Max = 1
	case !p.sees("{", "-") && p.accept("{"):
		if !p.sees(",") {
			t.Min = p.parseCount()
		}
		if !p.accept(",") {
			t.Max = t.Min
		} else if !p.sees("}") {
			t.Max = p.parseCount()
		}
		p.expect("}")
	default:
		return of
	}
	if t.Max != Unlimited && t.Max < t.Min {
		p.fail(errs.SQL(codes.Syntax, "the lower bound of a quantifier cannot be greater than its upper bound").At(characterPosition(p.out.source, first.from)))
	}
	t.Reluctant = p.accept("?")
	return t
}

func (p *clauseParser) parseCount() int {
	n, err := strconv.ParseUint(p.peek().text, 10, 31)
	if err != nil {
		p.unexpected()
		return 0
	}
	p.at++
	return int(n)
}
