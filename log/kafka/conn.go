package kafka

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// This file runs one client connection with two goroutines. The reader (read) reads each request and begins it: it decodes the request, and
// submits a Produce to the log. Beginning a request yields a finisher, which the reader queues. The writer (write) calls the finishers in
// order and sends their answers, so responses have the order of the requests. A request holds memory of the server's budget from when it is
// read until it is answered. An error in either goroutine closes the connection.

// maxPipelinedRequests bounds the requests of one connection that wait for their answer. Clients keep from 5 (Java) to about 100 requests in flight.
const maxPipelinedRequests = 256

// answer is the result of a request. It has a response, or an already encoded body (for a fetch, which sends the log's own bytes), or
// neither (for a Produce with acks=0).
type answer struct {
	response     kmsg.Response
	body         []part
	usesVersion0 bool // the response is sent in version 0, whatever the request's version (KIP-511)
	// If isRawToken is set, the answer is only this SASL token, which is sent without a response header.
	token      []byte
	isRawToken bool
	// closesConn closes the connection after this answer. delay is how long to wait before sending the answer.
	closesConn bool
	delay      time.Duration
}

// bytes is the size of an encoded body.
func (a *answer) bytes() (size int) {
	for i := range a.body {
		size += a.body[i].size()
	}
	return size
}

// part is a piece of an encoded body. It is either protocol bytes or the records of a partition, in memory or in a file.
type part struct {
	protocolBytes []byte
	partition     log.Partition
	records       []byte
	file          *log.Section
}

// bytes returns the content of a part that is in memory.
func (p *part) bytes() []byte {
	if p.records != nil {
		return p.records
	}
	return p.protocolBytes
}

func (p *part) size() int {
	if p.file != nil {
		return int(p.file.Size)
	}
	return len(p.bytes())
}

// finisher returns the answer of a request. The writer calls it when the request's turn comes. An error closes the connection.
type finisher func(ctx context.Context) (answer, error)

type pendingRequest struct {
	request *request
	finish  finisher
}

type conn struct {
	server     *Server
	net        net.Conn
	queue      chan pendingRequest
	identity   identity
	mutedUntil atomic.Pointer[time.Time] // the end of the client's throttling; nil if it has never been throttled
	held       atomic.Int64              // bytes of the server's budget that requests in the queue hold
	answered   chan struct{}             // has capacity 1, and signals that held has decreased
	gathered   []byte                    // answers to Produce that the writer has yet to send: see gather
}

func newConn(s *Server, nc net.Conn) *conn {
	return &conn{server: s, net: nc, queue: make(chan pendingRequest, maxPipelinedRequests), identity: identity{principal: access.Anonymous},
		answered: make(chan struct{}, 1)}
}

// serve runs the connection until the client closes it, the context serving ends, or the server stops and all begun requests are answered.
func (c *conn) serve(serving context.Context) {
	ctx, cancel := context.WithCancel(serving)
	defer cancel()
	// Closing the socket is what wakes both goroutines out of their reads and writes.
	stop := context.AfterFunc(ctx, func() { c.net.Close() })
	defer stop()
	var writer sync.WaitGroup
	writer.Go(func() {
		defer c.recoverPanic()
		defer cancel()
		c.write(ctx, serving)
	})
	func() {
		defer c.recoverPanic()
		// The user is not known yet. A connection over its address's rate limit is therefore delayed rather than refused, because a refusal
		// would also hit other clients at that address.
		if gate := c.server.options.Gate; gate != nil && gate.SpendAddress(ListenerName, access.AddressOf(c.net.RemoteAddr())) != nil {
			c.pause(ctx, maxBusyThrottle)
		}
		if c.handshake(ctx) == nil {
			c.read(ctx)
		}
	}()
	close(c.queue)
	if !c.stopping() {
		cancel() // the client has gone
	}
	writer.Wait()
	for p := range c.queue {
		c.server.requestBudget.release(p.request.held)
	}
	c.net.Close()
}

func (c *conn) stopping() bool {
	select {
	case <-c.server.stopping:
		return true
	default:
		return false
	}
}

// lingerTimeout is how long a client may take to hang up after the last answer.
const lingerTimeout = 250 * time.Millisecond

// hangUp half-closes the connection, and discards input until the client closes too. Closing a socket with unread input would reset the
// connection, and the client could lose the last answers.
func (c *conn) hangUp() {
	half, ok := c.net.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	c.net.SetReadDeadline(clock.System{}.Now().Add(lingerTimeout))
	io.Copy(io.Discard, c.net)
}

// recoverPanic is deferred. It reports a panic and closes this connection, so that one client's input cannot crash the server.
func (c *conn) recoverPanic() {
	if p := recover(); p != nil {
		c.server.options.Report(errs.New(errs.Internal, "kafka: connection of %s: panic: %v\n%s", c.net.RemoteAddr(), p, debug.Stack()))
		c.net.Close()
	}
}

// handshake completes the TLS handshake of an encrypted connection, before any request is read.
func (c *conn) handshake(ctx context.Context) error {
	encrypted, ok := c.net.(*tls.Conn)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.server.options.StallTimeout)
	defer cancel()
	if err := encrypted.HandshakeContext(ctx); err != nil {
		return err
	}
	c.identity.setFromCertificate(encrypted)
	return nil
}

// read reads requests and begins each of them, until the connection ends.
func (c *conn) read(ctx context.Context) {
	in := frameReader{in: bufio.NewReaderSize(c.net, 32<<10), conn: c.net, budget: c.server.requestBudget,
		idle: c.server.options.IdleTimeout, stall: c.server.options.StallTimeout, maximum: int64(limit.KafkaRequest), stopping: c.server.stopping}
	var quiet time.Time // until when nothing is read after a Produce over its quota
	isProducer := false
	for !c.stopping() {
		in.maximum, in.until = int64(limit.KafkaRequest), c.authenticationDeadline()
		if !in.until.IsZero() { // The client has yet to authenticate.
			in.maximum = maxUnauthenticatedRequest
		}
		next := in.next
		if c.identity.raw {
			next = in.token
		} else if in.awaitFirstByte() != nil { // This read precedes the waits below, so it notices a throttled client that has disconnected.
			return
		}
		endWait := c.beginWait(ctx, isProducer) // A producer's next request may wait before its kind is known.
		c.pause(ctx, quiet.Sub(clock.System{}.Now()))
		c.waitUnmuted(ctx)
		c.waitForRoom(ctx)
		r, err := next(ctx)
		endWait()
		if err != nil {
			return
		}
		writes := !r.isRawToken && (r.key == produceKey || r.key == endTxnKey)
		r.endWait, isProducer = c.beginWait(ctx, writes), isProducer || writes
		r.conn, r.principal, r.role = c, c.identity.principal, c.identity.role
		if !c.enqueue(ctx, r) {
			return
		}
		quiet = clock.System{}.Now().Add(r.throttled)
		if c.identity.closing {
			<-ctx.Done() // the writer ends the connection with the last answer
			return
		}
	}
}

func (c *conn) beginWait(ctx context.Context, isProducer bool) (end func()) {
	if !isProducer || c.server.options.BeginWait == nil {
		return func() {}
	}
	return c.server.options.BeginWait(ctx)
}

// connMemoryDivisor limits a connection to 1/connMemoryDivisor of the memory for requests: above that, its next request is not read. Otherwise a client
// that reads no answers could take all of that memory.
const connMemoryDivisor = 8

// waitForRoom waits until the connection's unanswered requests hold no more than its share of memory.
func (c *conn) waitForRoom(ctx context.Context) {
	for c.held.Load() > int64(c.server.options.InflightBytes)/connMemoryDivisor {
		select {
		case <-c.answered:
		case <-ctx.Done():
			return
		}
	}
}

// releaseRequest returns a request's memory to the budget, wakes waitForRoom, and ends its producer's wait.
func (c *conn) releaseRequest(r *request) {
	if r.throttled > 0 { // The client itself waits for that long before it sends again (KIP-219).
		time.AfterFunc(r.throttled, r.endWait)
	} else {
		r.endWait()
	}
	c.server.requestBudget.release(r.held)
	c.held.Add(-r.held)
	select {
	case c.answered <- struct{}{}:
	default:
	}
}

// enqueue begins a request and queues it for its answer.
func (c *conn) enqueue(ctx context.Context, r *request) (queued bool) {
	c.held.Add(r.held)
	defer func() {
		if !queued {
			c.releaseRequest(r)
		}
	}()
	r.began = clock.System{}.Now()
	finish, err := c.begin(ctx, r)
	r.busy = clock.System{}.Now().Sub(r.began)
	if err != nil {
		return false
	}
	if r.key == produceKey {
		// A producer is charged on arrival, so that the reader can pause at once. Its further requests would otherwise wait in memory that
		// other clients need.
		r.throttled = c.server.throttle(r, 0) // No bytes of an answer have been sent.
	}
	select {
	case c.queue <- pendingRequest{r, finish}:
		return true
	case <-ctx.Done():
		return false
	}
}

// begin decodes a request, and does what must be done in the order of arrival.
func (c *conn) begin(ctx context.Context, r *request) (finisher, error) {
	if o := &c.server.options; !o.leads() {
		if err := o.Cluster.Stale(); err != nil {
			return nil, err
		}
	}
	if r.isRawToken {
		return c.server.beginToken(ctx, r), nil
	}
	a, ok := apis[r.key]
	if !ok {
		return nil, errs.New(errs.Unsupported, "kafka: unknown API key %d", r.key)
	}
	if r.version < a.min || r.version > a.max {
		if r.key == apiVersionsKey {
			return unsupportedApiVersions, nil
		}
		return nil, errs.New(errs.Unsupported, "kafka: version %d of API key %d", r.version, r.key)
	}
	if err := c.checkAuthenticated(r.key); err != nil {
		return nil, err
	}
	return a.begin(c.server, ctx, r)
}

// write answers the requests in their order, until the connection ends.
func (c *conn) write(ctx, serving context.Context) {
	defer c.sendGathered() // The connection ends whether or not this fails.
	for {
		if len(c.queue) == 0 && c.sendGathered() != nil {
			return
		}
		select {
		case p, ok := <-c.queue:
			if !ok {
				if c.stopping() {
					c.hangUp()
				}
				return
			}
			if err := c.answer(ctx, serving, p); err != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// answer finishes one request, charges it to the client's quotas, and sends its answer. ctx is the connection's context. serving is the
// server's, under which a request runs if it must outlive its client.
func (c *conn) answer(ctx, serving context.Context, p pendingRequest) error {
	defer func() {
		c.releaseRequest(p.request)
		p.request.releaseFetch()
	}()
	if p.request.produce == nil || !p.request.produce.isSettled() {
		if err := c.sendGathered(); err != nil {
			return err
		}
	}
	if p.request.key != produceKey {
		c.waitUnmuted(ctx)
	}
	began := clock.System{}.Now()
	during := ctx
	if survivesDisconnect[p.request.key] {
		during = serving
	}
	a, err := p.finish(during)
	if !blockingKeys[p.request.key] { // The quota on request time does not count waits for the disk or for other clients.
		p.request.busy += clock.System{}.Now().Sub(began)
	}
	if err == nil {
		err = ctx.Err() // A canceled request is not answered, because its outcome is not known.
	}
	if err != nil {
		return err
	}
	if a.delay > 0 {
		select {
		case <-time.After(a.delay):
		case <-ctx.Done():
		case <-c.server.stopping:
		}
	}
	c.server.audit(p.request)
	wait := p.request.throttled
	if p.request.key != produceKey {
		if wait = c.server.throttle(p.request, a.bytes()); wait > 0 {
			defer c.mute(wait) // The client gets this answer at once, and is not served for a while afterwards (KIP-219).
		}
	}
	if wait > 0 {
		a.setThrottle(wait)
	}
	err = c.sendAnswer(ctx, p, a)
	if err == nil && !p.request.isRawToken {
		version := p.request.version
		if a.usesVersion0 {
			version = 0
		}
		c.server.meters.answered(p.request, version, clock.System{}.Now().Sub(p.request.began), wait)
	}
	if err != nil || a.closesConn {
		return errors.Join(err, errLastResponse)
	}
	return nil
}

// errLastResponse ends a connection after its last answer.
var errLastResponse = errs.New(errs.Denied, "kafka: closing after the last response")

func (c *conn) sendAnswer(ctx context.Context, p pendingRequest, a answer) error {
	if a.isRawToken {
		return c.sendToken(a.token)
	}
	if a.response == nil && a.body == nil {
		return nil
	}
	if a.response != nil {
		a.response.SetVersion(p.request.version)
		if a.usesVersion0 {
			a.response.SetVersion(0)
		}
	}
	return c.send(ctx, p.request, a)
}

// sendToken writes a SASL token without a response header, as clients expect after SaslHandshake version 0.
func (c *conn) sendToken(token []byte) error {
	c.net.SetWriteDeadline(clock.System{}.Now().Add(stallTimeout))
	_, err := c.net.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(token))), token...))
	return err
}

const maxHostName = 253

// advertised returns the address of this broker that Metadata gives to the client of this connection.
func (c *conn) advertised() (host string, port int32) {
	o := &c.server.options
	host, port = o.AdvertisedHost, o.AdvertisedPort
	if encrypted, ok := c.net.(*tls.Conn); ok {
		// The certificate is valid for the name that the client has used, and seldom for the address.
		name := encrypted.ConnectionState().ServerName
		host, port = cmp.Or(o.AdvertisedTLSHost, host, name[:min(len(name), maxHostName)]), o.AdvertisedTLSPort
	}
	if host != "" && port != 0 {
		return host, port
	}
	localHost, localPort, err := net.SplitHostPort(c.net.LocalAddr().String())
	if err != nil {
		localHost, localPort = "localhost", "9092"
	}
	if host == "" {
		host = localHost
	}
	if port == 0 {
		n, _ := strconv.Atoi(localPort)
		port = int32(n)
	}
	return host, port
}

// clientHost is the client's address as Kafka shows it in group descriptions.
func (c *conn) clientHost() string {
	host, _, err := net.SplitHostPort(c.net.RemoteAddr().String())
	if err != nil {
		host = c.net.RemoteAddr().String()
	}
	return "/" + host
}
