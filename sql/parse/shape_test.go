package parse

import (
	"fmt"
	"testing"
)

func TestShapes(t *testing.T) {
	for text, want := range map[string]string{
		" UPDATE t SET a = a + -45 WHERE id = 7 ; ":       "UPDATE t SET a = a + $1 WHERE id = $2 [-45 7] [id]",
		"INSERT INTO t VALUES (1, -2, CURRENT_TIMESTAMP)": "INSERT INTO t VALUES ($1, $2, CURRENT_TIMESTAMP) [1 -2] []",
		"SELECT a FROM t WHERE t.x = 1 AND y = 200":       "SELECT a FROM t WHERE t.x = $1 AND y = $2 [1 200] [x y]",
		"END;": "END [] []",
		"SELECT a FROM t WHERE id = 1 ORDER BY 1":          "",
		"SELECT 1 FROM t WHERE id = 1":                     "",
		"SELECT a FROM t WHERE id = $1":                    "",
		"SELECT a FROM t WHERE id = 3000000000":            "",
		"UPDATE t SET a = 1 + 2 WHERE id = 1":              "",
		"INSERT INTO t VALUES (CURRENT_TIMESTAMP(3))":      "",
		"DELETE FROM t WHERE id = 1; DELETE FROM t":        "",
		"SELECT a FROM t WHERE id = 1 UNION SELECT FROM t": "",
	} {
		var shapes Shapes
		first, err := shapes.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		again, _ := shapes.Parse(text)
		got := ""
		if s := again[0]; s.Shape != nil {
			got = fmt.Sprint(s.Shape.Text(), " ", s.Args, s.Shape.Equal)
		}
		if got != want || again[0].Text() != first[0].Text() {
			t.Errorf("%s: shape %q, text %q", text, got, again[0].Text())
		}
	}
}
