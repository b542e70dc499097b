package jsonrow

import (
	"strings"
	"testing"
)

func TestDistinctNames(t *testing.T) {
	for given, want := range map[string]string{"a b": "a b", "a a": "a_1 a", "a b a a": "a_1 b a_3 a", "a a_1 a": "a_1_1 a_1 a", "a_2 a a a_2": "a_2_1 a_2_2 a a_2"} {
		if got := strings.Join(DistinctNames(strings.Fields(given), func(s string) string { return s }), " "); got != want {
			t.Errorf("%s: %s, want %s", given, got, want)
		}
	}
}
