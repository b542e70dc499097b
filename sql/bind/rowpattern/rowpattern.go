package rowpattern

import (
	"slices"

	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// MaxSteps bounds the program of a row pattern, in which counted repetitions and permutations are written out.
const MaxSteps = 20_000

// MaxVariables bounds the variables and subsets of a row pattern. Each of them is a copy of the input's columns in the scope.
const MaxVariables = 250

// Compile returns the program of a row pattern, and its variables in the order of their first use. fits is false if the pattern exceeds
// MaxSteps or MaxVariables.
func Compile(t *parse.Pattern) (steps []plan.PatternStep, variables []parse.Name, fits bool) {
	c := &patternCompiler{}
	c.declareVariables(t)
	c.compile(t)
	return c.steps, c.variables, !c.tooLarge() && len(c.variables) <= MaxVariables
}

// patternCompiler translates a row pattern into the steps of a backtracking matcher. The order in which the matcher tries alternatives is
// the standard's order of preference.
type patternCompiler struct {
	variables []parse.Name
	steps     []plan.PatternStep
	// visited counts the parts that were compiled. A part may have no step, so the steps alone do not bound the work.
	visited   int
	excluding bool
}

func (c *patternCompiler) tooLarge() bool {
	return len(c.steps) > MaxSteps || c.visited > 4*MaxSteps
}

// declareVariables lists the variables of a pattern in the order of their first use.
func (c *patternCompiler) declareVariables(t *parse.Pattern) {
	if t.Kind == parse.PatternVariable && len(c.variables) <= MaxVariables && IndexOfName(c.variables, t.Variable.Text) < 0 {
		c.variables = append(c.variables, t.Variable)
	}
	for _, part := range t.Parts {
		c.declareVariables(part)
	}
}

// IndexOfName returns the index of the variable with a name, or -1.
func IndexOfName(names []parse.Name, text string) int {
	return slices.IndexFunc(names, func(n parse.Name) bool { return n.Text == text })
}

func (c *patternCompiler) add(kind plan.StepKind) int {
	c.steps = append(c.steps, plan.PatternStep{Kind: kind, To: len(c.steps) + 1})
	return len(c.steps) - 1
}

func (c *patternCompiler) compile(t *parse.Pattern) {
	c.visited++
	if c.tooLarge() {
		return
	}
	switch t.Kind {
	case parse.PatternVariable:
		c.steps = append(c.steps, plan.PatternStep{Variable: IndexOfName(c.variables, t.Variable.Text), Excluded: c.excluding})
	case parse.PatternStart:
		c.add(plan.StepStart)
	case parse.PatternEnd:
		c.add(plan.StepEnd)
	case parse.PatternConcatenation:
		for _, part := range t.Parts {
			c.compile(part)
		}
	case parse.PatternExclusion:
		defer func(before bool) { c.excluding = before }(c.excluding)
		c.excluding = true
		c.compile(t.Parts[0])
	case parse.PatternAlternation:
		c.compileChoice(len(t.Parts), func(i int) { c.compile(t.Parts[i]) })
	case parse.PatternPermutation:
		c.compilePermutations(nil, t.Parts)
	case parse.PatternRepetition:
		c.compileRepetition(t)
	}
}

// compileChoice compiles n alternatives, of which the earlier are preferred.
func (c *patternCompiler) compileChoice(n int, compileOne func(i int)) {
	var jumps []int
	for i := 0; i < n-1 && !c.tooLarge(); i++ {
		split := c.add(plan.StepSplit)
		compileOne(i)
		jumps = append(jumps, c.add(plan.StepJump))
		c.steps[split].Else = len(c.steps)
	}
	compileOne(n - 1)
	for _, jump := range jumps {
		c.steps[jump].To = len(c.steps)
	}
}

// compilePermutations compiles the chosen parts followed by each order of the rest, in lexicographic order.
func (c *patternCompiler) compilePermutations(chosen, rest []*parse.Pattern) {
	c.visited += len(rest)
	if len(rest) == 0 || c.tooLarge() {
		c.compile(&parse.Pattern{Kind: parse.PatternConcatenation, Parts: chosen})
		return
	}
	c.compileChoice(len(rest), func(i int) {
		c.compilePermutations(append(slices.Clip(chosen), rest[i]), slices.Concat(rest[:i], rest[i+1:]))
	})
}

// compileRepetition writes out the required copies of the body, and then the optional copies or a loop. A split before each optional copy
// either enters it or leaves the repetition, and a reluctant quantifier prefers to leave.
func (c *patternCompiler) compileRepetition(t *parse.Pattern) {
	body := t.Parts[0]
	for i := 0; i < t.Min && !c.tooLarge(); i++ {
		c.compile(body)
	}
	var splits []int
	for i := t.Min; i < t.Max && !c.tooLarge(); i++ {
		splits = append(splits, c.add(plan.StepSplit))
		c.compile(body)
	}
	if t.Max == parse.Unlimited {
		splits = append(splits, c.add(plan.StepSplit))
		if matchesNoRows(body) {
			enter := c.add(plan.StepEnter)
			c.compile(body)
			c.steps = append(c.steps, plan.PatternStep{Kind: plan.StepLeave, Else: enter, To: len(c.steps) + 2}) // To is past the jump below.
		} else {
			c.compile(body)
		}
		c.steps = append(c.steps, plan.PatternStep{Kind: plan.StepJump, To: splits[0]})
	}
	for _, i := range splits {
		split := &c.steps[i]
		split.Else = len(c.steps)
		if t.Reluctant {
			split.To, split.Else = split.Else, split.To
		}
	}
}

// matchesNoRows reports whether a pattern can have an empty match.
func matchesNoRows(t *parse.Pattern) bool {
	switch t.Kind {
	case parse.PatternVariable:
		return false
	case parse.PatternAlternation:
		return slices.ContainsFunc(t.Parts, matchesNoRows)
	case parse.PatternRepetition:
		return t.Min == 0 || matchesNoRows(t.Parts[0])
	}
	return !slices.ContainsFunc(t.Parts, func(part *parse.Pattern) bool { return !matchesNoRows(part) })
}
