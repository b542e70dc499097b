package dist

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"
	service "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

func (c *Cluster) serve() { service.RegisterFlightServiceServer(c.o.Peers, &worker{c: c}) }

func (c *Cluster) client(m member) service.FlightServiceClient {
	return service.NewFlightServiceClient(c.o.Peers.Service(m.address))
}

// keep has a member hold a version until ctx ends or the connection does. It calls held once the member has it.
func (c *Cluster) keep(ctx context.Context, m member, at log.Position, held func()) error {
	stream, err := c.client(m).DoAction(ctx, &flight.Action{Type: holdAction, Body: c.request(m.shard, at).encode()})
	if err != nil {
		return err
	}
	result, err := stream.Recv()
	if err != nil {
		return err
	}
	var answer request
	if _, err := binary.Decode(result.Body, binary.BigEndian, &answer); err != nil {
		return err
	}
	if answer.At != at {
		return &Passed{answer.At}
	}
	held()
	if _, err = stream.Recv(); err == io.EOF || err == nil {
		err = errs.New(errs.Unavailable, "it is stopping")
	}
	return err
}

// remote are the rows of a task on another node. gRPC's flow control stops a worker whose rows are not read.
type remote struct {
	stream flight.FlightService_DoGetClient
	cancel context.CancelCauseFunc
	reader *flight.Reader
	effort Effort
	// failure is that of the stream. Arrow's reader does not pass it on unchanged.
	failure error
}

var errSilent = errs.New(errs.Unavailable, "it has not answered for %v", patience)

// get sends a ticket, and does not wait for the worker.
func (c *Cluster) get(ctx context.Context, m member, at log.Position, task []byte) (_ *remote, err error) {
	r := &remote{}
	ctx, r.cancel = context.WithCancelCause(ctx)
	if r.stream, err = c.client(m).DoGet(ctx, &flight.Ticket{Ticket: append(c.request(m.shard, at).encode(), task...)}); err != nil {
		r.cancel(err)
		return nil, err
	}
	return r, nil
}

// accepted waits until the worker has begun. An error of the stream is left to Next.
func (r *remote) accepted() error {
	timer := time.AfterFunc(patience, func() { r.cancel(errSilent) })
	_, _ = r.stream.Header()
	if !timer.Stop() {
		return errSilent
	}
	return nil
}

// Recv implements flight.DataStreamReader.
func (r *remote) Recv() (*flight.FlightData, error) {
	data, err := r.stream.Recv()
	if err != nil && err != io.EOF {
		r.failure = err
	}
	return data, err
}

func (r *remote) Next() (rows []row.Row, err error) {
	if r.reader == nil {
		r.reader, err = flight.NewRecordReader(r)
	}
	for err == nil && len(rows) == 0 {
		if !r.reader.Next() {
			if err = r.reader.Err(); err == nil {
				err = io.EOF
			}
		} else if err = json.Unmarshal(r.reader.LatestAppMetadata(), &r.effort); err == nil {
			rows, err = rowsOf(r.reader.RecordBatch())
		}
	}
	if r.failure != nil {
		return nil, r.failure
	}
	return rows, err
}

func (r *remote) Effort() Effort { return r.effort }

func (r *remote) Close() error {
	r.cancel(nil)
	if r.reader != nil {
		r.reader.Release()
		r.reader = nil
	}
	return nil
}
