package version

import (
	"errors"
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// Version is everything a statement may read at one Position.
type Version struct {
	At       log.Position
	Time     time.Time // when the append at At was committed: now() of the views
	Catalog  *catalog.Snapshot
	Tables   *heap.Snapshot
	Views    *heap.Snapshot
	Columnar *columnar.Snapshot
	Mirrors  Mirrors
	// Changed is the Position of each view's last change, so that what was made of its rows can be kept until then.
	Changed map[delta.RelationID]log.Position
	// Broken says why a view has stopped following; nil: none has.
	Broken map[delta.RelationID]error
	// Readable are the views in Broken whose rows may be read all the same, because they exist nowhere else.
	Readable map[delta.RelationID]bool
	// Closing has, for each sharded view that waits for a watermark, what this shard has seen.
	Closing map[delta.RelationID]Closing
	// Watermarks has, for each running view with final rows, the watermarks of its inputs.
	Watermarks map[delta.RelationID][]int64
	// Replicated says that other members compute the same relations: the past of views is then read at shared cuts only.
	Replicated bool
	// Of is set of a version of the past or a preview: the one that it was made from, whose snapshots it lives on.
	Of *views.Held[*Version]
	// Preview is set if the version is newer than Of.
	Preview *Preview
}

// Preview completes a version that one statement has computed because slow views delay the next published version. Such a version has only
// the tables and the statement's views, without indexes and mirrors.
type Preview struct {
	// Added has the rows of append-only views that follow those in the column store.
	Added map[delta.RelationID][]arrow.Record
	// Tables is the snapshot on which Version.Tables lives.
	Tables *heap.Snapshot
}

// Position returns the log position of the version.
func (v *Version) Position() log.Position { return v.At }

// Close lets go of the snapshots.
func (v *Version) Close() error {
	if v.Preview != nil {
		return errors.Join(v.Preview.Tables.Close(), v.Of.Release())
	}
	if v.Of != nil {
		return v.Of.Release()
	}
	return errors.Join(v.Tables.Close(), v.Views.Close(), v.Columnar.Close(), v.Mirrors.close())
}

// ErrRecovering refuses a request that needs a version, and should not wait for the first one.
var ErrRecovering = errs.New(errs.Unavailable, "the views are still recovering").WithHint("Try again when /v1/health no longer says so.")
