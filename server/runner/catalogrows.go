package runner

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// catalogRows tells the log's cleaner how to compact the catalog's topic, for one pass of the cleaner. It gives each record a name, which
// compaction uses in place of the record's key (see log.Rows). The cleaner keeps the newest record of each name, and all records without a
// name.
//
// A record that stores a SQL sequence's counter is named after that counter, so the newest value stays. The record's key is unsuitable as its
// name, because the key identifies the sequence, and a sequence has a second counter after a RESTART that may be rolled back.
//
// A prune is a record that removes dropped definitions. All prunes, and the records that they cover, share one name, so the newest prune
// replaces the rest. A pass learns of the prunes while it names its new batches, which it does before it removes any record. It obeys only the
// prunes that every store and backup has passed.
type catalogRows struct{ pruned catalog.Pruned }

// Names implements log.Rows.
func (c catalogRows) Names(_ log.Partition, batch []byte, _ log.Position, _ bool) (names [][]byte, _ error) {
	b, _, err := record.Parse(batch) // Parse checks the CRC, which DecodeBatches does not
	if err != nil {
		return nil, err
	}
	records, err := catalog.DecodeBatches(nil, b.Bytes)
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		if r.Prune != nil {
			c.pruned.Add(r.Prune, b.BaseOffset)
		}
		var name []byte
		if r.Prune != nil || c.pruned.Covers(r.ID, b.BaseOffset) {
			name = []byte("prune")
		} else if r.Count != nil {
			name = binary.BigEndian.AppendUint64(nil, r.Count.Counter)
		}
		names = append(names, name)
	}
	return names, nil
}

// Alike and Forgets implement log.Rows. A record's name does not depend on its Position, and the newest record of a name always stays.
func (catalogRows) Alike(_, _ log.Position) bool { return true }
func (catalogRows) Forgets(log.Position) bool    { return false }
