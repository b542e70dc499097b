package rows

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// An erasure removes all data of one key. The catalog and the log record the erased key only as a digest, so that the key itself is not
// kept. This file computes those digests.

// Digest returns the digest of the key by which a row is erased.
func Digest(rel *catalog.Relation, r row.Row) log.KeyDigest {
	return digest(rel, AppendOrderedKey(nil, rel, rel.ErasableKey(), r))
}

// digest hashes an encoded key together with the numbers of the key's columns and the relation's KeyEra, which grows whenever the same key
// may come to identify another row. An old erasure therefore matches no row after the primary key has changed.
func digest(rel *catalog.Relation, key []byte) log.KeyDigest {
	hashInput := make([]byte, 0, 96)
	if rel.KeyEra != 0 {
		hashInput = binary.BigEndian.AppendUint32(hashInput, ^rel.KeyEra) // no column has so high a number
	}
	for _, i := range rel.ErasableKey() {
		hashInput = binary.BigEndian.AppendUint16(hashInput, uint16(i))
	}
	return log.DigestOf(rel.Topic, append(hashInput, key...))
}

// DigestAs returns the digest of some columns of a row of rel, after converting them to the types that they have in the definition other.
// Values are converted through their text. The result is zero if a conversion fails.
func DigestAs(other, rel *catalog.Relation, columns []int, r row.Row) log.KeyDigest {
	var key []byte
	for _, i := range columns {
		v, from, to := r[i], rel.Columns[i].Type, other.Columns[i].Type
		if from.OID != to.OID {
			var err error
			if v, err = row.ParseStored(to, v.StoredText(from)); err != nil {
				return log.KeyDigest{}
			}
		}
		key = row.AppendKey(key, to, v, false)
	}
	return digest(other, key)
}

// revisionBytes is the length of the revision that ends an event's key in the heap.
var revisionBytes = len(row.AppendKey(nil, row.T(row.Int8), row.NewInt(1), false))

// ErasedEvents recognizes the events of a keyed stream's erased keys. A digest is slow to compute, so once it has seen a key for every
// digest, it compares only the keys.
type ErasedEvents struct {
	rel       *catalog.Relation
	digests   catalog.ErasedKeys
	knownKeys map[string]bool
	key       []byte
}

// NewErasedEvents returns the ErasedEvents of some digests.
func NewErasedEvents(rel *catalog.Relation, digests catalog.ErasedKeys) *ErasedEvents {
	return &ErasedEvents{rel: rel, digests: digests, knownKeys: map[string]bool{}}
}

// Meet shows e the heap key of an event that may be erased, so that e can learn the key behind a digest.
func (e *ErasedEvents) Meet(key []byte) { e.hasKey(key[:len(key)-revisionBytes]) }

// Has reports whether an event's key is erased. It reads no other column.
func (e *ErasedEvents) Has(event row.Row) bool {
	e.key = AppendOrderedKey(e.key[:0], e.rel, e.rel.ErasableKey(), event)
	return e.hasKey(e.key)
}

func (e *ErasedEvents) hasKey(key []byte) bool {
	if len(e.knownKeys) < len(e.digests) {
		if _, isErased := e.digests[digest(e.rel, key)]; isErased {
			e.knownKeys[string(key)] = true
		}
	}
	return e.knownKeys[string(key)]
}

// DigestOfKey is Digest for a row's key in the heap.
func DigestOfKey(rel *catalog.Relation, key []byte) log.KeyDigest {
	if rel.Events != nil {
		key = key[:len(key)-revisionBytes]
	}
	return digest(rel, key)
}
