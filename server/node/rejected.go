package node

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// Most rejected records are faulty. This file raises alarms for those that are not, and that leave a table with rows which its source has
// deleted. A TRUNCATE supersedes them.

// unapplied says which such records a table has.
type unapplied struct {
	truncate, twoReadings bool
	searched              int // the number of all its rejected records
}

// rejectedSearches remembers the last search of each table's rejected records, of which there may be millions.
type rejectedSearches struct {
	sync.Mutex
	last map[delta.RelationID]rejectedSearch
}

type rejectedSearch struct {
	found unapplied
	// until is when the result is too old. It follows from the time that the search took.
	until time.Time
}

const (
	// A search of more than fewRejected records is repeated only after searchPause times as long as it took.
	fewRejected = 10_000
	searchPause = 50
)

func (n *Node) raiseRejectedAlarms(v httpapi.Viewer, raise func(severity, message, hint string)) {
	n.rejected.Lock()
	defer n.rejected.Unlock()
	snap, slow := n.Catalog.Current(), map[delta.RelationID]rejectedSearch{}
	for _, rejected := range snap.Relations() {
		table, ok := snap.ByID(rejected.Of)
		if !ok || rejected.Kind != catalog.Rejected || table.Kind != catalog.Table {
			continue
		}
		search, began := n.rejected.last[rejected.ID], time.Now()
		if !began.Before(search.until) && v.Sees(table) {
			var err error
			version.Inspect(n.Versions, rejected, func(at *version.Version) { search.found, err = n.findUnapplied(at.Tables, table, rejected) })
			if err != nil {
				raise("warning", fmt.Sprintf("the rejected records of table %q cannot be read", table.Name), "A query of them shows the reason.")
			}
			if search.found.searched > fewRejected {
				search.until = began.Add(searchPause * time.Since(began))
			}
		}
		if began.Before(search.until) {
			slow[rejected.ID] = search
		}
		if search.found.truncate && v.Sees(table) {
			raise("error", fmt.Sprintf("table %q has rejected a truncate event, and keeps rows that its source has deleted", table.Name),
				"Run TRUNCATE, and then have the source send the rows that it has got since.")
		}
		if search.found.twoReadings && v.Sees(table) {
			raise("error", fmt.Sprintf("table %q has rejected records whose keys name either of two rows", table.Name),
				"Give the table the key_format of its producers, and call retry_rejected.")
		}
	}
	n.rejected.last = slow
}

func (n *Node) findUnapplied(tables *heap.Snapshot, table, rejected *catalog.Relation) (found unapplied, err error) {
	if tables.IsBehind(rejected.ID) {
		return found, nil
	}
	it := tables.Scan(rejected.ID, nil, nil, false)
	defer func() { err = errors.Join(err, it.Err(), it.Close()) }()
	for it.Next() {
		found.searched++
		r, err := rows.Decode(rejected, it.Value())
		if err != nil {
			return found, err
		}
		reason := r[0].Str()
		isTruncate, hasTwoReadings := strings.HasPrefix(reason, mapping.TruncateEvent), strings.HasPrefix(reason, ingest.TwoReadings)
		if !isTruncate && !hasTwoReadings {
			continue
		}
		// A record whose Position is forgotten is older than the last TRUNCATE, if there was one.
		at, _ := n.Log.PositionOf(log.Partition{Topic: table.Topic, Index: int32(r[rejected.Key[0]].Int())}, r[rejected.Key[1]].Int())
		if rejected.Truncated == 0 || at.Sequence > rejected.Truncated {
			found.truncate, found.twoReadings = found.truncate || isTruncate, found.twoReadings || hasTwoReadings
		}
	}
	return found, nil
}
