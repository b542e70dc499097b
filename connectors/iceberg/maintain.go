package iceberg

import (
	"context"
	"math/bits"
	"slices"
	"time"

	"github.com/apache/iceberg-go/table"
)

const (
	// mergeFiles is how many small files of about one size are merged, so that a row is written a few times at most.
	mergeFiles = 8
	// keepFor is how long a snapshot stays readable.
	keepFor = 24 * time.Hour
)

// keepSnapshots bounds their number: the table's metadata lists them all, and each commit writes it whole.
var keepSnapshots = 1500

// toMerge returns the small files of one size class if there are enough of them; otherwise none.
func toMerge[F any](files []F, measure func(F) (rows, bytes int64)) []F {
	classes := map[int][]F{}
	for _, f := range files {
		if rows, bytes := measure(f); rows < fileRows/4 && bytes < fileBytes/4 {
			class := bits.Len64(uint64(bytes>>14)) / 3
			classes[class] = append(classes[class], f)
		}
	}
	var chosen []F
	for _, class := range classes {
		if len(class) >= mergeFiles && len(class) > len(chosen) {
			chosen = class
		}
	}
	return chosen
}

// expire removes old snapshots and the files that only they need. It reads all manifests, so it waits until a fair share can go.
func (c *commit) expire(ctx context.Context) error {
	snapshots := c.table.Metadata().Snapshots()
	ages := make([]time.Duration, len(snapshots))
	for i, s := range snapshots {
		ages[i] = time.Since(time.UnixMilli(s.TimestampMs))
	}
	slices.Sort(ages)
	// A snapshot is kept for a day after the next one has replaced it: a query may have begun until then.
	keep, _ := slices.BinarySearch(ages, keepFor)
	keep = min(keep+1, keepSnapshots)
	if len(ages)-keep <= keep/20 || len(ages) == c.unexpired {
		return nil
	}
	tx := c.table.NewTransaction()
	if err := tx.ExpireSnapshots(table.WithRetainLast(keep), table.WithOlderThan(time.Millisecond)); err != nil {
		return err
	}
	if err := c.lake.confirm(ctx); err != nil {
		return err
	}
	before := c.table.Metadata()
	next, err := tx.Commit(ctx)
	if err != nil {
		return err
	}
	c.table, c.unexpired = next, len(next.Metadata().Snapshots())
	c.dropOldMetadata(before)
	return nil
}

// dropOldMetadata removes the metadata files that a commit has taken off the table's list. A REST catalog does that itself.
func (c *commit) dropOldMetadata(before table.Metadata) {
	if c.lake.Config.folder() == "" {
		return
	}
	listed := slices.Collect(c.table.Metadata().PreviousFiles())
	for old := range before.PreviousFiles() {
		if !slices.Contains(listed, old) {
			_ = c.fs.Remove(old.MetadataFile) // otherwise it is an orphan file
		}
	}
}
