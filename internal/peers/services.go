package peers

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"

	"github.com/miracledb/miracledb/internal/errs"
)

// serviceWindow is how many bytes a service's stream has in flight. A caller may have a stream open to each of many nodes.
const serviceWindow = 2 << 20

// RegisterService answers the streaming methods of a generated gRPC service, such as Arrow Flight. Its callers authenticate as all
// others do. It may be called while Run serves.
func (p *Peers) RegisterService(desc *grpc.ServiceDesc, implementation any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, method := range desc.Streams {
		p.mu.handlers["/"+desc.ServiceName+"/"+method.StreamName] = func(s grpc.ServerStream) error { return method.Handler(implementation, s) }
	}
}

// Service returns the connection for a generated client of the node at an address. Its streams return the handler's errors as they were.
func (p *Peers) Service(address string) grpc.ClientConnInterface { return serviceClient{p, address} }

type serviceClient struct {
	peers   *Peers
	address string
}

func (serviceClient) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	return errs.New(errs.Unsupported, "%s is not a streaming method", method)
}

func (s serviceClient) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	c, err := s.peers.connect(s.address, forServices)
	if err != nil {
		return nil, err
	}
	stream, err := c.open(ctx, desc, method)
	if err != nil {
		return nil, err
	}
	return serviceStream{stream, ctx, s.address}, nil
}

type serviceStream struct {
	grpc.ClientStream
	ctx     context.Context
	address string
}

// SendMsg leaves the report of a broken stream to RecvMsg, which knows the cause.
func (s serviceStream) SendMsg(m any) error {
	_ = s.ClientStream.SendMsg(m)
	return nil
}

func (s serviceStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return fromStatus(s.ctx, s.ClientStream, s.address, err)
}
