package simulation

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/simulation/machine"
	"github.com/miracledb/miracledb/views/catalog"
)

// churn creates and drops enough objects for the catalog to be pruned, together with the views that the History has dropped or replaced.
func (r *run) churn(Operation) error {
	schema := "passing" + r.source.next()
	create := []string{"CREATE SCHEMA @", "CREATE TABLE @.t (id serial PRIMARY KEY, n int)", "INSERT INTO @.t (n) SELECT generate_series(1, 20)",
		"CREATE MATERIALIZED VIEW @.total AS SELECT sum(id) FROM @.t"}
	for i := range 30 {
		create = append(create, fmt.Sprintf("CREATE VIEW @.v%d AS SELECT id FROM @.t", i))
	}
	// With small ticks, the new table and its rewritten successor are written in the background.
	for _, sql := range []string{strings.Join(create, "; "), "ALTER TABLE IF EXISTS @.t ALTER n TYPE text",
		"DO $$BEGIN ASSERT (SELECT sum(n::int) FROM @.t) = (TABLE @.total); END$$", "DROP SCHEMA IF EXISTS @ CASCADE"} {
		if err := r.define(strings.ReplaceAll(sql, "@", schema), false, func(*world) {}); err != nil {
			return err
		}
	}
	return nil
}

// checkGrowth compares the last third of many measurements with the second.
func (r *run) checkGrowth() error {
	const fewest, slack = 12, 10
	if len(r.usage) < fewest {
		return nil
	}
	peaks := [3]map[string]int{{}, {}, {}}
	for i, usage := range r.usage {
		peak := peaks[len(peaks)*i/len(r.usage)]
		for what, n := range usage {
			peak[what] = max(peak[what], n)
		}
	}
	for what, n := range peaks[2] {
		if before := peaks[1][what]; n > before+before/20+slack {
			return violation("nothing grows", "under a constant load, the %s rose from %d to %d", what, before, n)
		}
	}
	return nil
}

// skip stops or kills all servers, and starts them some time later.
func (r *run) skip(o Operation) error {
	if err := r.heal(); err != nil {
		return err
	}
	r.disturbed = true
	for _, s := range r.servers {
		if o.has("kill") {
			s.current.Crash(machine.Crash{})
		} else if err := r.stopCleanly(s); err != nil {
			return err
		}
	}
	r.pauseSubscribers(o.duration("for"))
	time.Sleep(o.duration("for"))
	return r.heal()
}

// measure notes countResources, the size of the files, and the number of records that a start reads.
func (r *run) measure(Operation) error {
	if err := r.check(Operation{}); err != nil {
		return err
	}
	usage := r.countResources()
	for _, s := range r.servers {
		// The heaps, the journal and the commit index return space in larger steps than a History writes.
		for _, folder := range []string{"log/partitions", "columnar", "circuits"} {
			usage["KiB in "+folder] += int(sizeOf(s.Files(), dataDir+"/"+folder) >> 10)
		}
		err := s.current.withNode(func(ctx context.Context, n *node.Node) error {
			reader := catalog.ReadTopic(n.Log, 0)
			for reader.Next(ctx) {
				usage["catalog records"] += len(reader.Records)
			}
			return reader.Err()
		})
		if err != nil {
			return violation("requests succeed", "reading the catalog of %s: %v", s.Address, err)
		}
	}
	r.trace.printf("%v", usage)
	r.usage = append(r.usage, usage)
	return nil
}

func sizeOf(fs vfs.FS, dir string) (size int64) {
	files, _ := vfs.Walk(fs, dir) // A file system in memory does not fail.
	for _, file := range files {
		size += file.Size
	}
	return size
}
