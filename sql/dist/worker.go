package dist

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views"
)

// Task is what a worker runs: a sub-plan, and the settings of the session that its expressions and its executor need.
type Task struct {
	Plan   plan.Node
	Params []row.Value
	// Now and StatementTime are in Unix microseconds.
	Now, StatementTime int64
	Zone               string
	Dates              row.DateOrder
	Style              row.Style
	// Route is miracledb.route.
	Route         string
	TempFileLimit int64
	// Disclosed are the relations of which the session may read every row and column, and so see a row on which a view fails.
	Disclosed []delta.RelationID
}

// NewTask returns a task without a plan for a statement's context.
func NewTask(c *expr.Ctx) Task {
	return Task{Params: c.Params, Now: c.Now.UnixMicro(), StatementTime: c.StatementTime.UnixMicro(), Zone: c.Location.String(), Dates: c.Dates, Style: c.Style}
}

// Context is the inverse of NewTask.
func (t *Task) Context() (*expr.Ctx, error) {
	zone, err := expr.Zone(t.Zone)
	c := expr.At(time.UnixMicro(t.Now), zone).WithStyle(t.Dates, t.Style)
	c.Params, c.StatementTime = t.Params, time.UnixMicro(t.StatementTime)
	return c, err
}

// Rows are those of a task in one shard.
type Rows interface {
	exec.Rows
	// Effort is what the worker has done so far.
	Effort() Effort
}

// Effort is what a worker reports with each batch.
type Effort struct {
	// Read counts the rows that were scanned. For DuckDB these are all rows of the files that it was given.
	Read     int64
	Executor string
	Warnings []string `json:",omitempty"`
}

// holdAction is the Flight action that keeps a version for as long as its stream is open.
const holdAction = "hold"

// request names the version that a coordinator wants. It is the header of a ticket, and the body of a holdAction. The worker refuses it
// unless Dialect, a hash of the format of plans, and Database and Shard are its own.
type request struct {
	Dialect, Database uint64
	Shard             log.Shard
	At                log.Position
}

func (c *Cluster) request(shard log.Shard, at log.Position) request {
	return request{dialect(), xxh3.HashString(c.o.Database), shard, at}
}

func (r request) encode() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, r) // numbers of fixed sizes
	return b
}

// worker is a node's Flight service.
type worker struct {
	flight.BaseFlightServer
	c *Cluster
}

// acquire returns the version that a request asks for, or a later one if that is gone, and the bytes after the request.
func (w *worker) acquire(ctx context.Context, b []byte) (v Version, r request, rest []byte, err error) {
	n, err := binary.Decode(b, binary.BigEndian, &r)
	switch own := w.c.request(w.c.o.Shard, r.At); {
	case err != nil || r.Dialect != own.Dialect:
		return nil, r, nil, errs.New(errs.Unavailable, "it runs a release whose query plans differ from this node's")
	case r.Database != own.Database:
		return nil, r, nil, errs.New(errs.Unavailable, "it belongs to another database")
	case r.Shard != own.Shard:
		return nil, r, nil, errs.New(errs.Unavailable, "it has shard %v and not %v", own.Shard, r.Shard)
	}
	w.c.mu.Lock()
	for held := range w.c.mu.lent {
		if held.Value.At == r.At {
			v = held.Retain()
			break
		}
	}
	w.c.mu.Unlock()
	if v == nil {
		v, err = w.c.o.Versions.AcquireAt(ctx, views.Need{At: r.At, Shared: true})
	}
	return v, r, b[n:], err
}

// acquireExactly is acquire without a later version.
func (w *worker) acquireExactly(ctx context.Context, b []byte) (v Version, rest []byte, err error) {
	v, r, rest, err := w.acquire(ctx, b)
	if err == nil && v.Value.At != r.At {
		return nil, nil, errors.Join(errs.New(errs.Unavailable, "it does not have position %v any more", r.At), v.Release())
	}
	return v, rest, err
}

// DoAction answers a hold with the Position of the version that it keeps.
func (w *worker) DoAction(action *flight.Action, stream flight.FlightService_DoActionServer) error {
	if action.Type != holdAction {
		return errs.New(errs.Unsupported, "unknown action %.40q", action.Type)
	}
	v, r, _, err := w.acquire(stream.Context(), action.Body)
	if err != nil {
		return err
	}
	defer w.c.lend(v)()
	asked := r.At
	r.At = v.Value.At
	if err := stream.Send(&flight.Result{Body: r.encode()}); err != nil || r.At != asked {
		return err
	}
	<-stream.Context().Done()
	return nil
}

// lend records that another node holds a version, so that acquire finds it for that node's tickets. end releases the version.
func (c *Cluster) lend(v Version) (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.lent[v]++
	return func() {
		c.mu.Lock()
		c.mu.lent[v]--
		if c.mu.lent[v] == 0 {
			delete(c.mu.lent, v)
		}
		c.mu.Unlock()
		_ = v.Release() // nothing is written through it
	}
}

// DoGet runs a task. The header goes out at once, so that the coordinator can tell a slow query from a stalled node.
func (w *worker) DoGet(ticket *flight.Ticket, stream flight.FlightService_DoGetServer) (err error) {
	if err := stream.SendHeader(nil); err != nil {
		return err
	}
	v, rest, err := w.acquireExactly(stream.Context(), ticket.Ticket)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, v.Release()) }()
	task, err := decodeTask(rest, v.Value.Catalog, w.c.o.Catalog.Current())
	if err != nil {
		return err
	}
	rows, err := w.c.o.Work(stream.Context(), v, task)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	return send(stream, task.Plan.Columns(), rows)
}

// send ends with a batch that may be empty, which carries the final Effort.
func send(stream flight.DataStreamWriter, columns []plan.Column, rows Rows) error {
	schema := schemaOf(columns)
	b := batcher{RecordBuilder: array.NewRecordBuilder(memory.DefaultAllocator, schema)}
	defer b.Release()
	out := flight.NewRecordWriter(stream, ipc.WithSchema(schema))
	flush := func() error {
		rec := b.take()
		defer rec.Release()
		effort, _ := json.Marshal(rows.Effort()) // numbers and texts
		return out.WriteWithAppMetadata(rec, effort)
	}
	for {
		batch, err := rows.Next()
		if err == io.EOF {
			return errors.Join(flush(), out.Close())
		}
		for i := 0; i < len(batch) && err == nil; i++ {
			if b.add(batch[i]) {
				err = flush()
			}
		}
		if err != nil {
			return err
		}
	}
}
