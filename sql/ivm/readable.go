package ivm

import (
	"regexp"
	"strconv"
	"strings"
)

// An operator's label, the text that describes it, is a part of the plan's hash, so it is complete and cannot change. EXPLAIN shows a
// shorter form in English.

const columnList = `\[[\d ]*\]`

// rewordings are the replacements that make an operator's description readable for EXPLAIN. They apply in this order, after formatLabel has
// replaced the query's constants with placeholders so that no pattern matches inside a constant.
var rewordings = func() (list []rewording) {
	for _, r := range [][2]string{
		{`^((?:late rows: )?scan .*?)#\d+( .*)?$`, "$1"},
		{`^expand each row: .*`, "expand each row"},
		{`^(recompute (?:affected groups|the frames|\d+ rows around changes)|as-of join|running [^:]*?) by (` + columnList + `).*`, "$1 by $2"},
		{`^(in time order of \$\d+ by ` + columnList + `: [^;]*);.*`, "$1"},
		{`^recompute [A-Z].*`, "recompute the whole query"},
		{`^elements of .*`, "collect the arguments of an aggregate"},
		{`\border\(`, "sort key("},
		{`\bnormal\(`, "comparison key("},
		{`\bfold\(`, "combine("},
		{`^(compute|project) by row `, "$1 (row by row) "},
		{`^(distinct|union|intersect|except)( all)? ` + columnList, "$1$2"},
		{`; fold (\w+)[^;]*? distinct (?:true|false) to [^;,]*`, "; fold $1"},
		{`; sum of numerics by limbs`, "; exact numeric sum"},
		{` keep ` + columnList + `(, ` + columnList + `)?`, ""},
		{` on \[\] = \[\]`, " without keys"},
		{` offset 0 `, " "},
		{` in groups \[\] of ` + columnList, ""},
		{` in groups (` + columnList + `) of ` + columnList, " for each value of $1"},
		{` by \[\]`, ""},
		{`^temporal filter: key `, "temporal filter: $$"},
		{`is null true\(`, "is null("},
		{`is null false\(`, "is not null("},
		{`\bdistinct true\(`, "is distinct("},
		{`\bdistinct false\(`, "is not distinct("},
		{`greatest true\(`, "greatest("},
		{`greatest false\(`, "least("},
		{` any true\(`, " any("},
		{` any false\(`, " all("},
		{`time_bucket aligned\(`, "time_bucket("},
		{`: ; `, ": "},
		{`:? +$`, ""},
	} {
		list = append(list, rewording{regexp.MustCompile("(?s)" + r[0]), r[1]})
	}
	return list
}()

type rewording struct {
	pattern *regexp.Regexp
	with    string
}

var (
	constantPattern = regexp.MustCompile(`"(?:[^"\\]|\\.)*"::`)
	placePattern    = regexp.MustCompile("\x00\\d+\x00")
	// directionsPattern matches the two lists of Booleans in the description of a sort key, which give DESC and NULLS FIRST for each expression.
	directionsPattern = regexp.MustCompile(`\) \[((?:true|false| )*)\] \[(?:true|false| )*\]`)
	columnsPattern    = regexp.MustCompile(`\$\d+|\[\d[\d ]*\]`)
)

// formatLabel rewrites the internal description of an operator (its label) into the form that EXPLAIN shows. Column numbers in the result refer
// to the operator's input, and count from 1.
func formatLabel(label string) string {
	var constants []string
	// Each constant is replaced by its number between two NUL bytes, and is put back at the end.
	label = constantPattern.ReplaceAllStringFunc(label, func(quoted string) string {
		value := strings.TrimSuffix(quoted, "::")
		constants = append(constants, "'"+strings.ReplaceAll(value[1:len(value)-1], "'", "''")+"'::")
		return "\x00" + strconv.Itoa(len(constants)-1) + "\x00"
	})
	label = directionsPattern.ReplaceAllStringFunc(label, func(lists string) string {
		descending := directionsPattern.FindStringSubmatch(lists)[1]
		if !strings.Contains(descending, "true") {
			return ")"
		}
		return ") " + strings.NewReplacer("true", "DESC", "false", "ASC", " ", "/").Replace(descending)
	})
	for _, r := range rewordings {
		label = r.pattern.ReplaceAllString(label, r.with)
	}
	label = columnsPattern.ReplaceAllStringFunc(label, func(list string) string {
		numbers := strings.Fields(strings.Trim(list, "$[]"))
		for i, number := range numbers {
			n, _ := strconv.Atoi(number) // The pattern matches only digits.
			numbers[i] = strconv.Itoa(n + 1)
		}
		if len(numbers) == 1 {
			return "column " + numbers[0]
		}
		return "columns " + strings.Join(numbers, ", ")
	})
	return placePattern.ReplaceAllStringFunc(label, func(place string) string {
		i, _ := strconv.Atoi(strings.Trim(place, "\x00")) // The pattern matches only digits.
		return constants[i]
	})
}
