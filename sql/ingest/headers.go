package ingest

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log/record"
)

// These headers of SQL's records carry what their JSON value cannot express: see docs/internals/format/records.md.
const (
	// jsonNullHeader names a column whose value is JSON's null. Without it, the field would be read as SQL's NULL.
	jsonNullHeader = "miracledb.json-null"
	// valuesHeader is a row in the heap's encoding. It has the values whose text is ambiguous, such as those of enums, or a tombstone's
	// key.
	valuesHeader = "miracledb.values"
	// textKeyHeader marks a tombstone whose key is a text that looks like Kafka Connect's Struct{…}.
	textKeyHeader = "miracledb.text-key"
	// rewrittenHeader marks a row that ALTER TABLE has only copied into its new shape, and a retried record that follows such a copy.
	rewrittenHeader = "miracledb.rewritten"
	// retiredHeader marks the tombstone of a key that a rewrite has ended: see RetiredKey.
	retiredHeader = "miracledb.retired"
	// replicatedHeader marks the first record of a batch that a subscription has written.
	replicatedHeader = "miracledb.replicated"
	// cascadedHeader marks a record that only repeats a row for consumers: see ReportRecord.
	cascadedHeader = "miracledb.cascaded"
	// publishedHeader marks a record that a publication has added to SQL's transaction. It is no row yet, and is read as a producer's record.
	publishedHeader = "miracledb.published"
)

// needsValuesHeader reports whether values of a type must also be written to valuesHeader, because their text is ambiguous. An enum's label can name
// another value by the time that its record is read.
func needsValuesHeader(t row.Type) bool { return t.AppendEnums(nil) != nil }

func headerColumnsOf(s *row.Schema) (columns []int) {
	for i := range s.Columns {
		if c := &s.Columns[i]; !c.Dropped && needsValuesHeader(c.Type) {
			columns = append(columns, i)
		}
	}
	return columns
}

// headerKeyColumnsOf returns the key columns if a tombstone needs valuesHeader for them.
func headerKeyColumnsOf(s *row.Schema) []int {
	ambiguous := func(i int) bool {
		t := s.Columns[i].Type
		return needsValuesHeader(t) || isJSON(t) || t.Element().OID != 0
	}
	if slices.ContainsFunc(s.Key, ambiguous) {
		return s.Key
	}
	return nil
}

func isJSON(t row.Type) bool { return t.OID == row.JSON || t.OID == row.JSONB }

// withValues adds valuesHeader for some columns of a row, unless they are all NULL.
func withValues(hs []record.Header, columns []int, r row.Row) []record.Header {
	if !slices.ContainsFunc(columns, func(i int) bool { return !r[i].IsNull() }) {
		return hs
	}
	sparse := make(row.Row, len(r))
	for _, i := range columns {
		sparse[i] = r[i]
	}
	return append(hs, record.Header{Key: []byte(valuesHeader), Value: row.EncodeRow(nil, sparse)})
}

// withTextKey adds textKeyHeader to a tombstone that needs it.
func withTextKey(hs []record.Header, key []byte) []record.Header {
	if !mapping.LooksLikeStruct(key) {
		return hs
	}
	return append(hs, flagHeader(textKeyHeader))
}

// flagHeader returns a header with an empty value.
func flagHeader(name string) record.Header { return record.Header{Key: []byte(name), Value: []byte{}} }

func hasHeader(r record.Record, name string) bool {
	return slices.ContainsFunc(r.Headers, func(h record.Header) bool { return string(h.Key) == name })
}

// HasLocalWrite reports whether a batch of a table's topic changes rows, and is not from a subscription. it is scratch memory.
func HasLocalWrite(it *record.Iterator, b record.Batch) (bool, error) {
	if err := it.Reset(b); err != nil {
		return false, err
	}
	for it.Next() {
		switch r := it.Record(); {
		case hasHeader(r, replicatedHeader):
			return false, nil
		case !hasHeader(r, rewrittenHeader) && !isRetired(&r):
			return true, nil
		}
	}
	return false, it.Err()
}

// tombstoneKey returns a tombstone's key, as a JSON string if textKeyHeader says that it is plain text.
func tombstoneKey(r record.Record) []byte {
	if hasHeader(r, textKeyHeader) && mapping.LooksLikeStruct(r.Key) {
		return row.AppendJSONString(nil, string(r.Key))
	}
	return r.Key
}

// AppendJSONNulls appends a header for each column of a row that has JSON's null, which its field cannot tell from NULL.
func AppendJSONNulls(hs []record.Header, s *row.Schema, r row.Row) []record.Header {
	for i := range s.Columns {
		if c := &s.Columns[i]; isJSON(c.Type) && !c.Dropped && !r[i].IsNull() && strings.TrimSpace(r[i].Str()) == "null" {
			hs = append(hs, record.Header{Key: []byte(jsonNullHeader), Value: []byte(c.Name)})
		}
	}
	return hs
}

// setJSONNull gives JSON's null to a column that was read as NULL.
func setJSONNull(s *row.Schema, into row.Row, column string) {
	for i := range s.Columns {
		if c := &s.Columns[i]; c.Name == column && into[i].IsNull() && isJSON(c.Type) {
			into[i] = row.NewText("null")
		}
	}
}
