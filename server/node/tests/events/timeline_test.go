package events_test

import (
	"bufio"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestTokensOfAnotherRestoredCopy(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE t (n int PRIMARY KEY)", "CREATE TABLE plain (n int) WITH (append_only)")
	repo := fixture.NewRepo(t)
	fixture.BackUp(t, s, repo)
	own := nodetest.StartOn(t, fixture.MustRestore(t, repo, time.Time{}))
	sibling := nodetest.StartOn(t, fixture.MustRestore(t, repo, time.Time{}))
	c, other := own.Connect(t), sibling.Connect(t)
	insert := func(n string) string {
		return strings.ReplaceAll("INSERT INTO t VALUES (@); INSERT INTO plain VALUES (@); INSERT INTO e (k, n) VALUES ('a', @)", "@", n)
	}
	nodetest.Exec(t, c, insert("1"))
	nodetest.Exec(t, other, insert("10"))
	const inSQL = "SELECT n FROM t WHERE n > 0"
	tokens := map[string]string{inSQL: nodetest.Text(t, c, "SELECT _token FROM changes('t', snapshot => true, follow => false)")}
	for _, query := range []string{"TABLE t", "TABLE plain", "SELECT n FROM e", "SELECT max(n) AS n FROM t"} {
		tokens[query] = wantEvents(t, fixture.SubscribeEvents(t, own.HTTP, "snapshot=true&query="+url.QueryEscape(query)), 1, 1)
	}
	nodetest.Exec(t, c, insert("2"))
	for sibling.Log.End().Less(own.Log.End()) {
		nodetest.Exec(t, other, "INSERT INTO plain VALUES (20)")
	}
	for query, token := range tokens {
		t.Run(query, func(t *testing.T) {
			resume := func(s *nodetest.Server, from string) *bufio.Reader {
				return fixture.SubscribeEvents(t, s.HTTP, url.Values{"query": {query}, "from": {from}}.Encode())
			}
			unmarked, _, _ := strings.Cut(token, "~in-")
			fixture.AwaitLine(t, resume(own, token), `"after":{"n":2}`)
			// The original would give such a token. A bare Position is valid, and so is the token of an aggregate, which has a digest of the rows.
			if strings.Contains(unmarked, "~") && !strings.Contains(query, "max") {
				wantRefusal(t, resume(own, unmarked))
			} else {
				fixture.AwaitLine(t, resume(own, unmarked), `"after":{"n":2}`)
			}
			nodetest.Refused(t, c, "SELECT n FROM changes('t', since => '"+unmarked+"', follow => false)", "55000")
			wantRefusal(t, resume(sibling, token))

			changes := "SELECT n FROM changes('t', since => '" + token + "', follow => false)"
			nodetest.Expect(t, c, changes, "2")
			nodetest.Refused(t, other, changes, "55000")
			past := "SET miracledb.as_of = '" + token + "'; TABLE t"
			nodetest.Expect(t, own.Connect(t), past, "1")
			nodetest.Refused(t, sibling.Connect(t), past, "22023")
			nodetest.Refused(t, other, "SELECT undo_transaction('"+token+"')", "22023")
			for s, want := range map[*nodetest.Server]int{own: http.StatusOK, sibling: http.StatusBadRequest} {
				if got, answer := fixture.Ask(s.HTTP, "GET", "/v1/wait?position="+token, ""); got != want {
					t.Errorf("a wait gets %d, want %d: %s", got, want, answer)
				}
			}
		})
	}
	nodetest.Exec(t, c, "DELETE FROM t WHERE n = 1")
	deletion := nodetest.Text(t, c, "SELECT _token FROM changes('t', since => '"+tokens[inSQL]+"', follow => false) WHERE n = 1")
	nodetest.Exec(t, c, "SELECT undo_transaction('"+deletion+"')")
	nodetest.Expect(t, c, "SELECT sum(n) FROM t", "3")
}
