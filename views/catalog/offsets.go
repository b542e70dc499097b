package catalog

// OffsetRange is the records of one partition with offsets in [From, To).
type OffsetRange struct {
	Partition int32 `json:"partition"`
	From      int64 `json:"from"`
	To        int64 `json:"to"`
}

// OffsetRanges is a list of records of a topic.
type OffsetRanges []OffsetRange

// With appends one record.
func (rs OffsetRanges) With(partition int32, offset int64) OffsetRanges {
	if n := len(rs); n > 0 && rs[n-1].Partition == partition && rs[n-1].To == offset {
		rs[n-1].To++
		return rs
	}
	return append(rs, OffsetRange{partition, offset, offset + 1})
}
