package ingest

import (
	"bytes"
	"fmt"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
)

// canonicalKeyFault returns the reason why a record is rejected for its key or partition, or "". It applies to tables with CanonicalKeys, which
// accept only the key bytes and the partition that SQL would write for the row. Only a replay of old records encounters such a definition.
// A row whose id was generated from its offset has no key to compare.
func (c *Codec) canonicalKeyFault(r row.Row, key []byte, at Place) string {
	n := c.Relation.CanonicalKeys // This is the number of partitions over which the keys are spread, or 0.
	if n == 0 || c.generatedRowID {
		return ""
	}
	c.scratchKey = jsonrow.AppendCanonicalKey(c.scratchKey[:0], c.schema, r)
	if key == nil || !bytes.Equal(key, c.scratchKey) {
		return fmt.Sprintf("the record's key is not the row's canonical key %.200q", c.scratchKey)
	}
	if p := PartitionOf(key, n); p != at.Partition {
		return fmt.Sprintf("the record stands in partition %d: of %d partitions its key belongs in %d", at.Partition, n, p)
	}
	return ""
}
