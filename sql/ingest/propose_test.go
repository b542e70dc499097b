package ingest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/sql/ingest"
)

func TestAProposalSaysWhatItOmitsAndGuesses(t *testing.T) {
	s, long := start(t), strings.Repeat("n", 64)
	const fields = `"timeout":1500000000,"update_count":1500000000,"response_time_ns":1500000000,"xmin":1,"CTID":1,"a\nDROP TABLE x":1`
	s.send(message("odd", "", fmt.Sprintf(`{"seenAt":1720000000,"mixed_at":1720000000,%s,%q:1}`, fields, long)),
		message("odd", "", `{"seenAt":null,"mixed_at":1720000000000}`))
	topic, _ := s.Log.Topic("odd")
	p, err := ingest.Propose(t.Context(), s.Log, s.Schemas, topic)
	s.check(err)
	for _, want := range []string{`-- The field "xmin" has no column`, `-- The field "` + long + `" has no column`, `-- The field "a\nDROP TABLE x" has no column`,
		`-- The field "seenAt" is taken for seconds`, "timeout bigint", "update_count bigint", "response_time_ns bigint", "mixed_at bigint", `"CTID" bigint`} {
		if !strings.Contains(p.SQL, want) || len(p.Notes) != 4 {
			t.Errorf("no %s in\n%s", want, p.SQL)
		}
	}
	s.exec(p.SQL)
	s.expect(`SELECT count(*), sum("CTID"), max(seenat)::date FROM odd`, "2|1|2024-07-03")
}
