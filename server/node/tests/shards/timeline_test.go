package shards_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestTokensOfOtherRestoredShards(t *testing.T) {
	t.Parallel()
	w := startTwins(t, "1/2", "2/2")
	first := backUpAndRestore(t, w, t.TempDir())
	second := backUpAndRestore(t, w, t.TempDir())
	// catchUp returns the message with which a follower has caught up or is refused.
	catchUp := func(m *nodetest.Member, from string) string {
		events := fixture.SubscribeEvents(t, m.HTTP, "relation=busy&follow=true&from="+from)
		for {
			line, err := events.ReadString('\n')
			fixture.MustSucceed(t, err)
			if strings.Contains(line, `"caught_up"`) || strings.Contains(line, `"must_resnapshot"`) {
				return line
			}
		}
	}
	tokenOf := func(message string) string {
		found := regexp.MustCompile(`"token":"([^"]+)"`).FindStringSubmatch(message)
		if found == nil {
			t.Fatal(message)
		}
		return found[1]
	}
	write := func(commits int) {
		for range commits {
			nodetest.Exec(t, w.conn, "INSERT INTO busy VALUES (3)")
		}
	}
	write(1)
	undone := tokenOf(catchUp(w.Nodes[0], "0/0"))
	w.stop(t)

	readers := nodetest.StartRestored(t, first...)
	shared := tokenOf(catchUp(readers[1], tokenOf(catchUp(readers[0], "0/0"))))
	for _, m := range readers {
		m.Stop(t)
	}

	w.resume(t, first)
	write(1)
	token := tokenOf(catchUp(w.Nodes[1], tokenOf(catchUp(w.Nodes[0], shared))))
	nodetest.Refused(t, w.Connect(t), "SET miracledb.as_of = '"+undone+"'; TABLE users", "22023")
	w.stop(t)

	w.resume(t, second)
	write(100)
	for _, m := range w.Nodes {
		if message := catchUp(m, token); !strings.Contains(message, "another restored copy") {
			t.Errorf("the token of the first copy gets %s", message)
		}
	}
}
