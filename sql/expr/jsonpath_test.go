package expr

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
)

// pathGrammar expands each capital letter between angle brackets: a Value, an Accessor, a Condition, an Index, an Operator or a Document.
// The first alternative of each ends the recursion.
var pathGrammar = map[string][]string{
	"V": strings.Split(`@;@;@<A>;@<A>;@<A><A>;$<A>;$<A><A><A>;$x<A>;1;2.50;"ab";null;true;$y;(<V> + <V>);(<V> * 0.1);(<V> / <V>);(<V> % 2);(-<V>);(<V>)<A>`, ";"),
	"A": strings.Split(`.a;.a;.b;.*;[*];[*];[<I>];[<I> to <I>, <I>];.**;.**{1};.**{1 to last};.**{last}; ? (<C>); ? (<C>); ? (<C>);.size();.type();.abs();.floor();`+
		`.ceiling();.double();.keyvalue().key;.keyvalue().value;.datetime();.datetime().type();.datetime("HH24:MI:SS")`, ";"),
	"C": strings.Split(`@ > 1;<V> <O> <V>;<V> <O> <V>;(<C> && <C>);(<C> || <C>);!(<C>);(<C>) is unknown;exists (<V>);<V> starts with "a";<V> starts with $x;`+
		`<V> like_regex "^b|A.b" flag "im";<V> like_regex "a.b" flag "s";<V> like_regex "." flag "q";@.datetime() <O> (<T>).datetime()`, ";"),
	"I": strings.Split(`0;1;last;last - 1;-1;1.7;5;$.a`, ";"),
	"O": strings.Fields(`== != < <= > >=`),
	"T": strings.Split(`"2024-03-10";"2024-03-10 00:00:00";"2024-03-10T01:30:00.25+05:30";"2024-03-09 23:00:00-01";"12:00:00";"13:00:00+01";"12:00:00+00"`, ";"),
	"D": strings.Split(`1;0;-2.5;3;12345678901234567890.1;"ab";"a\nb";"1e2";true;null;[];{};<T>;<T>;[<D>];[<D>, <D>, <D>];[<D>, <D>];{"a": <D>};{"a": <D>, "b": <D>}`, ";"),
}

func expandPath(rng *rand.Rand, text string, depth int) string {
	for i := 0; i+2 < len(text); i++ {
		if choices := pathGrammar[text[i+1:i+2]]; text[i] == '<' && choices != nil {
			if depth == 0 {
				choices = choices[:1]
			}
			return text[:i] + expandPath(rng, choices[rng.IntN(len(choices))], depth-1) + expandPath(rng, text[i+3:], depth)
		}
	}
	return text
}

// paths compares generated paths over generated documents.
func (o *oracle) paths(t *testing.T) {
	rng := seeded("paths")
	one := func(oid row.OID, forms ...string) argument {
		return o.arguments(t, row.T(oid), []string{expandPath(rng, forms[rng.IntN(len(forms))], 4)})[1]
	}
	var trials []trial
	for range sampled(3000) {
		args := []argument{one(row.JSONB, `[<D>, <D>, <D>]`, `{"a": [<D>, <D>], "b": <D>}`),
			one(row.JSONPath, "$<A><A>", "strict $<A>", "$.** ? (<C>)", "strict $.**<A><A>", "strict $.** ? ((<C>) is unknown)", "$<A> <O> $x", "-$<A>", "$[0] / $[1]"),
			one(row.JSONB, `{"x": <D>}`, `{"x": <D>, "y": 2}`), one(row.Bool, "t", "f")}
		for _, name := range words("@? @@ jsonb_path_exists jsonb_path_query_array jsonb_path_query_array_tz") {
			f := byName[name][rng.IntN(len(byName[name]))]
			trials = append(trials, o.scalar(&Call{Func: f, Typ: row.T(f.Ret)}, args[:len(f.Args)]))
		}
	}
	o.compare(t, trials)
}

func TestAnExponentialPathEnds(t *testing.T) {
	args := []row.Value{row.NewText("1"), row.NewText("$" + strings.Repeat("[0,0]", 60))}
	query := byName["jsonb_path_query_array"][0].Eval
	if _, err := query(&Ctx{Check: func() error { return context.Canceled }}, args); !errors.Is(err, context.Canceled) {
		t.Errorf("when cancelled: %v", err)
	}
	if _, err := query(&Ctx{MaxValue: 1 << 20}, args); err == nil || !strings.Contains(err.Error(), "out of memory") {
		t.Errorf("within 1 MiB: %v", err)
	}
}
