package parse

import (
	"errors"
	"testing"

	"github.com/miracledb/miracledb/internal/errs"
)

func TestEmitClauseGetsAHint(t *testing.T) {
	for text, want := range map[string]string{
		"SELECT * FROM clicks EMIT CHANGES":                        emitHint,
		"SELECT 'é', count(*) FROM clicks GROUP BY 1 emit final":   emitHint,
		"SELECT * FROM clicks WHERE ms > 1 EMIT ON WINDOW CLOSE":   emitHint,
		"SELECT * FROM emit JOIN":                                  "",
		"SELECT 'emit changes' FROM clicks first_alias last_alias": "",
	} {
		_, err := Parse(text)
		if e, ok := errors.AsType[*errs.Error](err); !ok || e.Hint != want {
			t.Errorf("%s: %#v, want the hint %q", text, err, want)
		}
	}
}
