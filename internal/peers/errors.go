package peers

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miracledb/miracledb/internal/errs"
)

// ErrUnreachable is in the error of an exchange whose request has reached no handler.
var ErrUnreachable = RegisterError("cannot reach the node", errs.New(errs.Unavailable, "cannot reach the node"))

const (
	errorTrailer = "miracledb-error-bin"
	// maxErrorText bounds each text of an error, which travels in a header.
	maxErrorText = 4 << 10
	// probeTimeout bounds the handshake that finds out whether a node uses TLS.
	probeTimeout = time.Second

	tlsFlags        = "Start every node with --cluster-tls-cert, --cluster-tls-key and --cluster-tls-ca."
	certificateHint = "Each node needs a certificate for server and client authentication that names the host of its --cluster address, " +
		"signed by the authority in every node's --cluster-tls-ca."
)

func errNeedsTLS(address string) error {
	return errs.New(errs.Invalid, "the cluster address %s is not a loopback address, so it needs TLS", address).WithHint(tlsFlags)
}

func errProtocol(caller, server int) error {
	which := "an older"
	if caller > server {
		which = "a newer"
	}
	return errs.New(errs.Unsupported, "the calling node runs %s program: it uses cluster protocol %d, and the called node %d", which, caller, server).
		WithHint("Upgrade the node with the older program.")
}

// unreachable explains why an exchange could not begin. It prefers the error of the last dial to gRPC's. If a dial without TLS has
// succeeded, it finds out whether the other node requires TLS.
func (c *connection) unreachable(ctx context.Context, err error) error {
	if failure := c.failure.Load(); failure != nil && *failure != nil {
		err = *failure
	} else if failure != nil && c.peers.files == nil && c.usesTLS(ctx) {
		return errs.New(errs.Denied, "%w at %s: it requires TLS", ErrUnreachable, c.address).WithHint(tlsFlags)
	} else {
		err = errors.New(status.Convert(err).Message())
	}
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Kind == errs.Invalid {
		return e
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return errs.New(errs.Denied, "%w at %s: it does not use TLS", ErrUnreachable, c.address).WithHint(tlsFlags)
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return errs.New(errs.Denied, "%w at %s: its certificate is not valid here: %w", ErrUnreachable, c.address, err).WithHint(certificateHint)
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "remote error" {
		return errs.New(errs.Denied, "%w at %s: it refuses this node's certificate: %w", ErrUnreachable, c.address, e.Err).WithHint(certificateHint)
	}
	return errs.New(errs.Unavailable, "%w at %s: %w", ErrUnreachable, c.address, err)
}

// usesTLS reports whether the address answers a handshake with a certificate. Such a node closes a plain connection without a word.
func (c *connection) usesTLS(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := c.peers.dial(ctx, c.address)
	if err != nil {
		return false
	}
	defer conn.Close()
	host, _, _ := net.SplitHostPort(c.address)
	err = tls.Client(conn, &tls.Config{ServerName: host}).HandshakeContext(ctx)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	return err == nil || unverified
}

// remoteError is a handler's error on its way to the caller.
type remoteError struct {
	// Error has the whole text as its Message, and no cause.
	Error  errs.Error
	Causes causes
}

func clip(s string) string { return s[:min(len(s), maxErrorText)] }

// toStatus converts a handler's error for gRPC, and sends its fields in a trailer for fromStatus. nil and gRPC's own errors pass unchanged.
func toStatus(s grpc.ServerStream, err error) error {
	e, ours := errors.AsType[*errs.Error](err)
	if _, transport := status.FromError(err); transport && !ours {
		return err
	}
	r := remoteError{Causes: causes{}.with(err)}
	if ours {
		r.Error = *e
	} else if s.Context().Err() != nil {
		r.Error.Kind = errs.Canceled
	}
	r.Error.Message, r.Error.Detail, r.Error.Where, r.Error.Err = clip(err.Error()), clip(r.Error.Detail), clip(r.Error.Where), nil
	encoded, _ := json.Marshal(r) // strings and numbers
	s.SetTrailer(metadata.Pairs(errorTrailer, string(encoded)))
	return status.Error(codes.Unknown, r.Error.Message)
}

// fromStatus explains why an exchange has ended.
func fromStatus(ctx context.Context, s grpc.ClientStream, address string, err error) error {
	var r remoteError
	if trailer := s.Trailer().Get(errorTrailer); len(trailer) == 1 && json.Unmarshal([]byte(trailer[0]), &r) == nil {
		e := r.Error
		e.Err = errs.New(e.Kind, "%w", r.Causes).Err // a cause that is not printed
		return &e
	}
	switch st := status.Convert(err); {
	case ctx.Err() != nil:
		return errs.New(errs.Canceled, "the exchange with the node at %s has ended: %w", address, context.Cause(ctx))
	case st.Code() == codes.DeadlineExceeded:
		return errs.New(errs.Canceled, "the exchange with the node at %s has ended: %w", address, context.DeadlineExceeded)
	case st.Code() == codes.ResourceExhausted:
		return errs.New(errs.Limit, "the exchange with the node at %s has failed: %s", address, st.Message())
	default:
		return errs.New(errs.Unavailable, "the connection to the node at %s was lost: %s", address, st.Message())
	}
}
