package ingest

import (
	"cmp"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// ErasedRecords selects the records that erasures remove from one topic: each erased key's records up to its erasure, including the
// tombstones that the erasure has written. server/node/purge takes them out of the log, and a relation that is later declared over the topic
// skips those that are still there. One goroutine uses it at a time.
type ErasedRecords struct {
	// Last is the Position of the last erasure, or zero if there is none.
	Last log.Position

	groups   []erasedKeys
	rejected map[recordPlace]bool
	it       record.Iterator
}

// erasedKeys are the keys that were erased under one definition of the relation, with the finder that reads keys by that definition.
type erasedKeys struct {
	finder *KeyFinder
	keys   catalog.ErasedKeys
}

type recordPlace struct {
	partition int32
	offset    int64
}

// ErasedFrom selects a topic's erasures from a list that is in the order of the log.
func ErasedFrom(topic log.TopicID, erasures []*catalog.Erasure, c *catalog.Catalog, compile func(*catalog.Relation) (*Codec, error)) *ErasedRecords {
	x := &ErasedRecords{rejected: map[recordPlace]bool{}}
	erasures = slices.DeleteFunc(slices.Clone(erasures), func(e *catalog.Erasure) bool { return e.Topic != topic })
	for _, e := range erasures {
		x.Last = e.At
		for _, r := range e.Rejected {
			for offset := r.From; offset < r.To; offset++ {
				x.rejected[recordPlace{r.Partition, offset}] = true
			}
		}
	}
	for rel, keys := range catalog.KeysByRelation(erasures) {
		x.groups = append(x.groups, erasedKeys{NewKeyFinder(c, rel, compile), keys})
	}
	return x
}

// Remove returns a data batch without its erased records. Their offsets stay unused.
func (x *ErasedRecords) Remove(b record.Batch, effect log.Effect) ([]byte, error) {
	left, err := record.Filter(b, &x.it, 0, func(r record.Record) bool {
		return !x.rejected[recordPlace{effect.Partition.Index, r.Offset}] && !slices.ContainsFunc(x.groups, func(g erasedKeys) bool {
			at, erased := g.keys[g.finder.Digest(r, effect)]
			return erased && !at.Less(effect.Position)
		})
	})
	for _, g := range x.groups {
		err = cmp.Or(err, g.finder.Err())
	}
	return left, err
}
