package log

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"
	"time"
)

// An erasure removes all data of one key, from the log too. The log's Properties list every erasure by a digest of its key, and a restore to
// an earlier moment keeps that list, so the restored server can erase the keys again. This file encodes and reads the list.

// Erased identifies the erasure of one key without revealing the key.
type Erased struct {
	Topic  TopicID   `json:"topic"`
	Digest KeyDigest `json:"digest"`
	// Time, in Unix nanoseconds, tells two erasures of one key apart.
	Time int64 `json:"time"`
}

// Effect describes where a record took effect. Together with the record's bytes it determines which row the record changes.
type Effect struct {
	Partition Partition
	// Position is that of the record's append, or of the end of its Kafka transaction. BySQL says that this append is a SQL commit.
	Position Position
	BySQL    bool
}

// KeyDigest stands for a key of one topic.
type KeyDigest [sha256.Size]byte

// DigestOf returns the digest of an encoded key.
func DigestOf(topic TopicID, key []byte) KeyDigest {
	return sha256.Sum256(append(append(make([]byte, 0, 128), topic[:]...), key...))
}

// erasuresPrefix begins the names of the properties that list erasures. The rest of a name is the first byte of the digests, in hex.
const erasuresPrefix = "erasures/"

// MaxErasures is how many erasures those properties can list, with room for an uneven spread.
const MaxErasures = 250_000

// Erasures returns the erasures that properties list.
func Erasures(properties map[string][]byte) (list []Erased) {
	for name, value := range properties {
		if strings.HasPrefix(name, erasuresPrefix) {
			decoded := make([]Erased, len(value)/binary.Size(Erased{}))
			_, _ = binary.Decode(value, binary.BigEndian, decoded) // value is long enough
			list = append(list, decoded...)
		}
	}
	return list
}

// ListErasures returns the property changes that add list to the erasures in properties. It skips the erasures that are listed already.
func ListErasures(properties map[string][]byte, list []Erased) map[string][]byte {
	changes := map[string][]byte{}
	for _, e := range list {
		name := erasuresPrefix + hex.EncodeToString(e.Digest[:1])
		value, changed := changes[name]
		if !changed {
			value = slices.Clip(properties[name])
		}
		if entry, _ := binary.Append(nil, binary.BigEndian, e); !bytes.Contains(value, entry) {
			changes[name] = append(value, entry...)
		}
	}
	return changes
}

// RecordErasures adds erasures to the list of a log. committed is the time of the append that committed them, or zero if that is not known.
func RecordErasures(ctx context.Context, l PropertyStore, list []Erased, committed time.Time) error {
	if len(list) == 0 {
		return nil
	}
	first := slices.MinFunc(list, func(a, b Erased) int { return cmp.Compare(a.Time, b.Time) })
	return l.ChangeProperties(ctx, func(p *Properties) (map[string][]byte, error) {
		changes := ListErasures(p.Values, list)
		if len(changes) > 0 && !committed.IsZero() { // Erasures that a restore repeats are listed already.
			known := p.Values[erasureIntervalsProperty]
			keptBytes := (maxErasureIntervals - 1) * binary.Size(erasureInterval{}) // The oldest interval makes room for the new one.
			kept := known[max(0, len(known)-keptBytes):]
			changes[erasureIntervalsProperty], _ = binary.Append(slices.Clip(kept), binary.BigEndian, erasureInterval{first.Time, committed.UnixNano()})
		}
		return changes, nil
	})
}

// erasureInterval is the interval from a transaction's first erasure to its commit, in Unix nanoseconds. Such transactions never overlap.
type erasureInterval struct{ Began, Committed int64 }

const (
	// erasureIntervalsProperty lists the newest erasing intervals, because Erased.Time says when an erasure was requested and not when it committed.
	erasureIntervalsProperty = "erasing"
	// maxErasureIntervals bounds the intervals in erasureIntervalsProperty, because each erasure rewrites the whole property.
	maxErasureIntervals = 1000
)

// FirstUncommittedErasure returns the lowest Erased.Time among the erasures that were not yet committed at the given time. If there is
// none, it returns the nanosecond after that time.
func FirstUncommittedErasure(properties map[string][]byte, at time.Time) int64 {
	value := properties[erasureIntervalsProperty]
	list := make([]erasureInterval, len(value)/binary.Size(erasureInterval{}))
	_, _ = binary.Decode(value, binary.BigEndian, list) // value is long enough
	first := at.UnixNano() + 1
	for _, e := range list {
		if e.Committed > at.UnixNano() {
			first = min(first, e.Began)
		}
	}
	return first
}

// isErasureProperty reports whether a property belongs to the list of erased keys. A restore never rolls such a property back.
func isErasureProperty(name string) bool {
	return strings.HasPrefix(name, erasuresPrefix) || name == erasureIntervalsProperty
}
