package exec

import "github.com/miracledb/miracledb/internal/row"

// seekFile is the rows of a seekOp that do not fit in memory, sorted by key and order.
type seekFile struct {
	rows *spool
	keys *sortKeys
	// pivots caches the rows that the first steps of a binary search compare, which all searches share. room is how many more bytes it may
	// take.
	pivots map[int]keyed
	room   int64
}

func newSeekFile(op *seekOp, x *execution, in cursor) (_ *seekFile, err error) {
	f := &seekFile{keys: ascending(op.keyTypes...), pivots: map[int]keyed{}, room: x.budget / leastShare}
	f.keys.exprs = op.keys
	f.rows, err = spoolOf(x, &sortOp{opened{in}, f.keys.then(op.order)})
	return f, err
}

func (f *seekFile) at(x *execution, i int) (k keyed, err error) {
	if k.row, err = f.rows.at(i); err == nil {
		k.keys, err = evalRow(x.ectx, f.keys.exprs, k.row)
	}
	return k, err
}

// seek finds the first row of a key that is within the bounds, by binary search.
func (f *seekFile) seek(op *seekOp, x *execution, key row.Row) (_ cursor, err error) {
	if anyNull(key) {
		return &listCursor{}, nil
	}
	low, high := 0, f.rows.count
	for low < high {
		middle := (low + high) / 2
		pivot, cached := f.pivots[middle]
		if !cached {
			if pivot, err = f.at(x, middle); err != nil {
				return nil, err
			}
			if high-low > pageRows && f.room > 0 {
				f.pivots[middle] = pivot
				f.room -= pivot.keys.Bytes() + pivot.row.Bytes()
			}
		}
		order := f.keys.compare(pivot.keys, key)
		reached := order > 0
		if order == 0 {
			if reached, err = op.from(x.ectx, pivot.row); err != nil {
				return nil, err
			}
		}
		if reached {
			high = middle
		} else {
			low = middle + 1
		}
	}
	return &seekFileCursor{op, x, f, key, low}, nil
}

// seekFileCursor is a seekCursor over a seekFile.
type seekFileCursor struct {
	op   *seekOp
	x    *execution
	file *seekFile
	key  row.Row
	at   int
}

func (c *seekFileCursor) next() ([]row.Row, error) {
	for c.at < c.file.rows.count {
		k, err := c.file.at(c.x, c.at)
		if err != nil {
			return nil, err
		}
		if c.file.keys.compare(k.keys, c.key) != 0 {
			break
		}
		c.at++
		if out, done, err := c.op.try(c.x, k.row); done {
			return out, err
		}
	}
	return nil, c.x.check()
}

func (c *seekFileCursor) close() {}
