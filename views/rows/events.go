package rows

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// A keyed stream numbers the events of each key 1, 2, 3 and so on, and this number is the event's revision. An event may also have tags.
// This file encodes the entries of two indexes of such a stream: the newest revision by key, and the events by tag.

// HeadEntry returns the entry of an event's key in the index catalog.Events.Heads, which has the newest revision of each key of a keyed
// stream.
func HeadEntry(rel *catalog.Relation, event row.Row) []byte {
	return AppendOrderedKey(nil, rel, []int{rel.Events.Key}, event)
}

// EncodeRevision returns the value of a HeadEntry.
func EncodeRevision(revision int64) []byte { return binary.AppendVarint(nil, revision) }

// DecodeRevision is the inverse of EncodeRevision. It returns 0 for no bytes.
func DecodeRevision(value []byte) int64 {
	revision, _ := binary.Varint(value)
	return revision
}

// Tags returns the tags of an event, without NULLs.
func Tags(rel *catalog.Relation, event row.Row) []string {
	if rel.Events.Tags < 0 {
		return nil
	}
	return appendTags(nil, event[rel.Events.Tags])
}

func appendTags(tags []string, v row.Value) []string {
	if v.Kind() == row.KindList {
		for _, element := range v.List() {
			tags = appendTags(tags, element)
		}
	} else if !v.IsNull() {
		tags = append(tags, v.Str())
	}
	return tags
}

// ArrivalEntry returns an entry of the index catalog.Events.Arrivals, which has a keyed stream's events by tag and then by position. key is
// the event's key in the heap, or nil for a bound.
func ArrivalEntry(tag string, position uint64, key []byte) []byte {
	return append(binary.BigEndian.AppendUint64(row.AppendKey(nil, row.T(row.Text), row.NewText(tag), false), position), key...)
}
