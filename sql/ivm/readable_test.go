package ivm

import "testing"

func TestReadableLabels(t *testing.T) {
	for label, want := range map[string]string{
		"scan orders#16385 shop text amount integer":                       "scan orders",
		"aggregate by [0 2]: sum($1)":                                      "aggregate by columns 1, 3: sum(column 2)",
		"aggregate by []: count()":                                         "aggregate: count()",
		"left join on [0] = [1] keep [1 2], []":                            "left join on column 1 = column 2",
		`compute by row ($0 = "$1 keep [0] it's"::text)`:                   "compute (row by row) (column 1 = '$1 keep [0] it''s'::text)",
		"compute order($0) [false] [false]":                                "compute sort key(column 1)",
		"top 3 offset 0 by order($1) [true] [true] in groups [0] of [0 1]": "top 3 by sort key(column 2) DESC for each value of column 1",
		"recompute affected groups by [1] in order $0 keep []":             "recompute affected groups by column 2",
	} {
		if got := formatLabel(label); got != want {
			t.Errorf("%s\n got %s\nwant %s", label, got, want)
		}
	}
}
