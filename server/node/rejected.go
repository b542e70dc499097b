package node

import (
	"errors"
	"fmt"
	"sort"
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

// Most rejected records are faulty. This file raises alarms for those that are not, and that leave a table different from its source. A
// TRUNCATE supersedes them, and so does a retry that finds none of them to matter any more.

// unapplied says which such records a table has.
type unapplied struct {
	truncate, twoReadings bool
	// change is the reason of the first other change event of Debezium, or "".
	change string
	// lacking is a column for which the newest change event has no field, or "".
	lacking string
	// lost is a column whose field the change events have had, lacked and had again, or "".
	lost     string
	searched int // the number of all its rejected records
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
		if search.found.change != "" && v.Sees(table) {
			message, hint := describeUnapplied(table, rejected, search.found.change)
			raise("error", message, hint)
		} else if search.found.lacking != "" && v.Sees(table) { // The alarm of a renamed column's new field says more.
			raise("error", fmt.Sprintf("table %q differs from its source: the newest change event has no field for the column %q", table.Name, search.found.lacking),
				fmt.Sprintf("Drop or rename the column as on the source. If only this table is to have it, list it in the option %s.", mapping.IgnoredFields))
		} else if search.found.lost != "" && v.Sees(table) {
			raise("error", fmt.Sprintf("table %q differs from its source, which has dropped the column %q and added it again", table.Name, search.found.lost),
				fmt.Sprintf("Drop and add the column here too, and have the connector take a snapshot. To keep the old values, list it in the option %s.", mapping.IgnoredFields))
		}
	}
	n.rejected.last = slow
}

// describeUnapplied leaves out the reason of an event that was not applied, because it may quote a value.
func describeUnapplied(table, rejected *catalog.Relation, reason string) (message, hint string) {
	if ingest.IsPartial(reason) {
		return fmt.Sprintf("table %q differs from its source: a change event was %s", table.Name, reason),
			fmt.Sprintf("Add or rename the column as on the source, or list the field in the table's option %s. Then call retry_rejected.", mapping.IgnoredFields)
	}
	return fmt.Sprintf("table %q has rejected a change event, and may differ from its source", table.Name),
		fmt.Sprintf("%s has the reason. Correct the table, or the row on the source. Then call retry_rejected.", rejected.Name)
}

func (n *Node) findUnapplied(tables *heap.Snapshot, table, rejected *catalog.Relation) (found unapplied, err error) {
	if tables.IsBehind(rejected.ID) {
		return found, nil
	}
	findColumn := func(key []byte) string {
		names, _, failure := tables.GetIndex(rejected.ID, key)
		err = errors.Join(err, failure)
		return ingest.FindLacking(table, ingest.SplitNames(names))
	}
	found.lacking, found.lost = findColumn(ingest.LackingKey), findColumn(ingest.LostKey)
	if err != nil {
		return found, err
	}
	it := tables.Scan(rejected.ID, nil, nil, false)
	defer func() { err = errors.Join(err, it.Err(), it.Close()) }()
	var codec *ingest.Codec
	superseded := supersededRecords{n.Log, table.Topic, rejected.Truncated, map[int32]int64{}}
	for it.Next() {
		found.searched++
		r, err := rows.Decode(rejected, it.Value())
		if err != nil {
			return found, err
		}
		reason := r[0].Str()
		isTruncate, hasTwoReadings := strings.HasPrefix(reason, mapping.TruncateEvent), strings.HasPrefix(reason, ingest.TwoReadings)
		if !isTruncate && !hasTwoReadings && found.change != "" {
			continue
		}
		if superseded.has(int32(r[rejected.Key[0]].Int()), r[rejected.Key[1]].Int()) {
			continue
		}
		if isTruncate || hasTwoReadings {
			found.truncate, found.twoReadings = found.truncate || isTruncate, found.twoReadings || hasTwoReadings
			continue
		}
		if codec == nil {
			if codec, err = n.codec(table); err != nil {
				return found, err
			}
		}
		if isChange, err := codec.IsChangeEvent(r); err != nil {
			return found, err
		} else if isChange {
			found.change = strings.Clone(reason)
		}
	}
	return found, nil
}

// supersededRecords are the records of a topic up to the append with a sequence. ends caches the offset after them in each partition.
type supersededRecords struct {
	log      log.Log
	topic    log.TopicID
	sequence uint64
	ends     map[int32]int64
}

func (s supersededRecords) has(partition int32, offset int64) bool {
	end, isKnown := s.ends[partition]
	if !isKnown && s.sequence != 0 {
		p := log.Partition{Topic: s.topic, Index: partition}
		bounds, _ := s.log.Bounds(p) // Without bounds, no record is superseded.
		end = int64(sort.Search(int(bounds.End), func(offset int) bool {
			at, _ := s.log.PositionOf(p, int64(offset)) // A record whose Position is forgotten is older than all others.
			return at.Sequence > s.sequence
		}))
		s.ends[partition] = end
	}
	return offset < end
}
