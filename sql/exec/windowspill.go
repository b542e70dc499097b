package exec

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
)

// onDisk computes the calls over an input that does not fit in memory, with one pass for each series of calls that share a
// window. Between the passes a row ends with its place in the input, which orders peers as they are ordered in memory.
func (op *windowOp) onDisk(x *execution, in cursor) (cursor, error) {
	for from := 0; from < len(op.calls); {
		to := from + 1
		for to < len(op.calls) && op.calls[to].sameWindow {
			to++
		}
		pass := &windowPass{x: x, calls: op.calls[from:to], width: op.width + from, first: from == 0, last: to == len(op.calls),
			rows: newSpool(x.shared), parts: make([]partition, to-from)}
		if err := pass.begin(in); err != nil {
			pass.close()
			return nil, err
		}
		in, from = &rowCursor{read: pass.next, release: pass.close}, to
	}
	return in, nil
}

// windowPass sorts its input by one window, and spools one partition at a time.
type windowPass struct {
	x           *execution
	calls       []*windowCall
	width       int // of the input, without its place
	first, last bool
	sorter      *sorter // its keys are the partition key, the order key and the place
	head        keyed   // the first row of the next partition
	more        bool    // head is a row
	// rows is the current partition. A row in it is the input's columns, the order key, the place and the peer group.
	rows  *spool
	parts []partition // one for each call
	done  int         // how many of rows were computed
	read  peerRow     // the last result of at
}

// begin reads the input and closes it.
func (w *windowPass) begin(in cursor) error {
	call, place := w.calls[0], int64(0)
	exprs := slices.Concat(call.partition.exprs, call.order.exprs)
	w.sorter = newSorter(w.x, call.partition.then(call.order).then(ascending(row.T(row.Int8))))
	err := eachRow(w.x, opened{in}, func(r row.Row) (err error) {
		keys := make(row.Row, len(exprs)+1)
		for i, e := range exprs {
			if keys[i], err = e(w.x.ectx, r); err != nil {
				return err
			}
		}
		place++
		if !w.first {
			place = r[w.width].Int()
		}
		keys[len(exprs)] = row.NewInt(place)
		if w.first && len(exprs) == 0 { // the input is one partition, and in order
			return w.keep(r, keys, 0)
		}
		return w.sorter.add(keys, r[:w.width])
	})
	if err != nil {
		return err
	}
	w.sorter.sort()
	w.head, w.more, err = w.sorter.next()
	return err
}

func (w *windowPass) keep(in, keys row.Row, group int64) error {
	return w.rows.add(slices.Concat(in[:w.width], keys, row.Row{row.NewInt(group)}))
}

func (w *windowPass) at(i int) (*peerRow, error) {
	r, err := w.rows.at(i)
	if err != nil {
		return nil, err
	}
	w.read = peerRow{in: r[:w.width], keys: r[w.width : len(r)-1], group: int(r[len(r)-1].Int())}
	return &w.read, nil
}

// readPartition replaces the partition by the next one, which is empty at the end.
func (w *windowPass) readPartition() (err error) {
	call, group := w.calls[0], int64(0)
	n := len(call.partition.types)
	w.rows.reset()
	w.done = 0
	for previous := w.head.keys; w.more && call.partition.compare(previous, w.head.keys) == 0; {
		if call.order.compare(previous[n:], w.head.keys[n:]) != 0 {
			group++
		}
		if err := w.keep(w.head.row, w.head.keys[n:], group); err != nil {
			return err
		}
		previous = w.head.keys
		if w.head, w.more, err = w.sorter.next(); err != nil {
			return err
		}
	}
	if !w.more {
		w.sorter.close()
	}
	return nil
}

func (w *windowPass) next() (row.Row, bool, error) {
	if w.done == w.rows.count {
		if err := w.readPartition(); err != nil || w.rows.count == 0 {
			return nil, false, err
		}
	}
	out := make(row.Row, w.width+len(w.calls), w.width+len(w.calls)+1)
	for i, call := range w.calls {
		if w.done == 0 {
			w.parts[i] = partition{x: w.x, call: call, rows: w, size: w.rows.count}
		}
		var err error
		if out[w.width+i], err = w.parts[i].valueOf(w.done); err != nil {
			return nil, false, err
		}
	}
	w.done++
	current := w.parts[0].current
	copy(out, current.in)
	if !w.last {
		out = append(out, current.keys[len(current.keys)-1])
	}
	return out, true, nil
}

func (w *windowPass) close() {
	w.sorter.close()
	w.rows.close()
}
