package runner

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// counterRows compacts the catalog's topic. Every definition stays, and so does the newest record of each counter. The record's key
// would not do as its name: it names the sequence, which has a second counter after a RESTART that may be rolled back.
type counterRows struct{}

// Names implements log.Rows.
func (counterRows) Names(_ log.Partition, batch []byte, _ log.Position, _ bool) (names [][]byte, _ error) {
	b, _, err := record.Parse(batch) // DecodeBatches compares no CRC
	if err != nil {
		return nil, err
	}
	records, err := catalog.DecodeBatches(nil, b.Bytes)
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		var name []byte
		if r.Count != nil {
			name = binary.BigEndian.AppendUint64(nil, r.Count.Counter)
		}
		names = append(names, name)
	}
	return names, nil
}

func (counterRows) Alike(_, _ log.Position) bool { return true }
func (counterRows) Forgets(log.Position) bool    { return false }
