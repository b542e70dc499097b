package zk

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// TestPage runs the commands of docs/features/zk.md that internal/tidy leaves out because everybody would wait for them.
func TestPage(t *testing.T) {
	if testing.Short() {
		t.Skip("makes set-up keys")
	}
	_, err := exec.LookPath("psql")
	testenv.Need(t, "psql", err)
	page, err := os.ReadFile("../../docs/features/zk.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)features/zk runs these commands -->\n```console\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 3 {
		t.Fatalf("the page has %d blocks for this test", len(blocks))
	}
	s := nodetest.Start(t)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(self, filepath.Join(dir, "bin", "miracledb")); err != nil {
		t.Fatal(err)
	}
	blocks = append(blocks, []string{"", severalPartitions})
	_, port, _ := strings.Cut(s.PG, ":")
	for _, b := range blocks {
		for c := range strings.SplitSeq(b[1], "$ ") {
			if c == "" {
				continue
			}
			line, want, _ := strings.Cut(c, "\n")
			cmd := exec.CommandContext(t.Context(), "bash", "-c", strings.ReplaceAll(line, "127.0.0.1:5432", s.PG))
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "PGPORT="+port)
			out, err := cmd.CombinedOutput()
			if err != nil || !shown(want, string(out)) {
				t.Fatalf("%s\n%v\nprints\n%s\nnot\n%s", line, err, out, want)
			}
		}
	}
}

// severalPartitions continues the page with a topic of four partitions, of which at least one is empty.
const severalPartitions = `$ psql -h 127.0.0.1 -U miracledb -qc "CREATE TABLE gifts (donor text PRIMARY KEY, commitment bytea) WITH (partitions = 4)" -c "INSERT INTO gifts TABLE donations"
$ psql -h 127.0.0.1 -U miracledb -Atc "SELECT key FROM log_root('gifts')" > gifts.key
$ bin/miracledb zk prove gifts --pg 127.0.0.1:5432 --setup keys --openings secret.jsonl --sum > all.json
$ bin/miracledb zk verify all.json --key gifts.key --setup keys | tail -1
The amounts hidden in these 3 records sum to 11500. The claim covers all 4 partitions. The roots cover no other record.
$ psql -h 127.0.0.1 -U miracledb -Atc "SELECT min(partition) FROM log_root('gifts') WHERE records > 0" > partition
$ bin/miracledb zk prove gifts --pg 127.0.0.1:5432 --setup keys --openings secret.jsonl --sum --partition $(cat partition) > one.json
$ bin/miracledb zk verify one.json --key gifts.key --setup keys | tail -1
... The claim covers only partition ... of 4 partitions, with no other record there. It says nothing about the other partitions.
$ for p in all one; do echo "SELECT zk_claim(:'p', :'l', :'k')->'complete'" | psql -h 127.0.0.1 -U miracledb -At -v p="$(cat $p.json)" -v l="$(cat gifts.key)" -v k="$(cat keys/verifying.key)"; done
true
false
`

// shown reports whether a page's text is what was printed; "..." stands for anything.
func shown(page, printed string) bool {
	pattern := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(page)), `\.\.\.`, `.*`)
	return regexp.MustCompile(`(?s)\A` + pattern + `\z`).MatchString(strings.TrimSpace(printed))
}
