package runner

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// catalogRows compacts the catalog's topic, for one round of the cleaner.
//
// The newest record of each counter stays. The record's key would not do as its name: it names the sequence, which has a second counter
// after a RESTART that may be rolled back.
//
// All prunes have one name, and give it to the records that they cover, so the newest prune replaces the rest. A round names all its new
// batches before it removes any record. It therefore obeys just the prunes that every store and backup has passed.
type catalogRows struct{ pruned catalog.Pruned }

// Names implements log.Rows.
func (c catalogRows) Names(_ log.Partition, batch []byte, _ log.Position, _ bool) (names [][]byte, _ error) {
	b, _, err := record.Parse(batch) // DecodeBatches compares no CRC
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

func (catalogRows) Alike(_, _ log.Position) bool { return true }
func (catalogRows) Forgets(log.Position) bool    { return false }
