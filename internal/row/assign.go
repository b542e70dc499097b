package row

// These methods are for loops that fill a row for each record. An assignment of a Value builds it on the stack and copies it with wider
// loads, which stalls the processor.

// SetNumber makes v a value of KindInt, KindDate or KindTimestamp.
func (v *Value) SetNumber(kind Kind, n int64) { v.kind, v.a, v.n, v.s, v.list = kind, 0, n, "", nil }

// SetText makes v what NewText returns.
func (v *Value) SetText(s string) { v.kind, v.a, v.n, v.s, v.list = KindText, 0, 0, s, nil }
