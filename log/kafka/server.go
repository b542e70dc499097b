package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/group"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/share"
)

// Catalog creates, alters and drops topics. Topics are objects of the SQL catalog, so that SQL and Kafka clients see the same topics.
type Catalog interface {
	// CreateTopic makes a topic and returns when it is durable and the log knows it. Errors: Exists, Invalid, Denied.
	CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (log.Topic, error)
	// AlterTopic lets change edit a topic's current partitions and settings, and returns when the result is durable. No other change of the
	// topic runs meanwhile. Errors: NotFound, Invalid, Denied (the topic's content does not allow the change), and the errors of change.
	AlterTopic(ctx context.Context, topic log.Topic, change func(*log.Topic) error) error
	// DropTopic removes a topic and its data. Errors: NotFound, Denied (something else depends on it).
	DropTopic(ctx context.Context, topic log.Topic) error
}

// Log is a log.Log with the additional methods that only the Kafka protocol needs.
type Log interface {
	log.Log
	// LeaderEpoch is the epoch of this node's leadership of every partition. It never decreases, and is stored in the batches.
	LeaderEpoch() int32
	// DeleteRecords removes the records of a partition before an offset, or all records for -1. It returns the partition's new start.
	DeleteRecords(ctx context.Context, p log.Partition, before int64) (start int64, err error)
	// Section returns the file range that holds what Read would return. ok is false when only Read can answer, or Read is as fast. The memory
	// taken from limit is released before it returns.
	Section(p log.Partition, offset int64, limit log.ReadLimit) (_ log.Section, ok bool)
	Transactions
	// Keeps reports whether a topic belongs to a stream that is exempt from the default retention. Only the topic's own settings limit it.
	Keeps(log.TopicID) bool
	// Producers returns the idempotent producers that a partition remembers. Size returns the bytes of a partition's records on disk.
	Producers(p log.Partition) []log.ActiveProducer
	Size(p log.Partition) int64
	// Volume returns the log's directory, and the total and free bytes of its volume, which are -1 if unknown.
	Volume() (dir string, total, free int64)
	// NextProducerID returns an id for an idempotent producer that is never given again.
	NextProducerID(ctx context.Context) (int64, error)
}

// Options are a Server's parts and settings. Log, Catalog and ClusterID are needed.
type Options struct {
	Log     Log
	Catalog Catalog
	// Clock supplies the time for group sessions and committed offsets. The default is the system clock.
	Clock clock.Clock
	// ClusterID is what clients know the cluster by; it must stay the same over restarts.
	ClusterID string
	NodeID    int32
	// Cluster is nil for a single node.
	Cluster *Cluster
	// AdvertisedHost and AdvertisedPort are where clients reach this node. The default is the address to which the client has connected.
	AdvertisedHost string
	AdvertisedPort int32
	// AdvertisedTLSHost and AdvertisedTLSPort are the same for clients that speak TLS. The host defaults to AdvertisedHost, and then to the name
	// that the client has asked for.
	AdvertisedTLSHost string
	AdvertisedTLSPort int32
	// NoAutoCreate disables the creation of topics by Metadata requests (auto.create.topics.enable=false).
	NoAutoCreate bool
	// Authentication says when clients must authenticate. The default is AuthenticateWithUsers.
	Authentication Authentication
	// Gate limits failed logins, and what users and addresses send. If it is nil, there are no limits.
	Gate *access.Gate
	// SuperUsers may do everything (super.users).
	SuperUsers []access.Principal
	// EveryoneWithoutACL opens resources without ACLs to everyone (allow.everyone.if.no.acl.found). If it is nil, they are open as long as
	// authentication is not required.
	EveryoneWithoutACL *bool
	// Judge reports whether SQL's grants and policies grant or refuse an operation on a topic: see access.Policy.
	Judge func(who access.Principal, op access.Operation, topic string) (granted, refused bool)
	// IsNeeded reports whether a partition has records below an offset that DeleteRecords must not remove yet. It may be nil.
	IsNeeded func(p log.Partition, below int64) bool
	// Screen returns what limits the reads of a client that only Judge lets read a topic, or nil. It may be nil.
	Screen func(who access.Principal, topic log.TopicID) record.Screen
	// BeginWait, if set, is called when a producer begins to wait for the server. end is called when it has its answer, and may send again.
	BeginWait func(context.Context) (end func())
	// SessionLifetime is how long an authentication is valid (connections.max.reauth.ms). With 0 it lasts as long as the connection.
	SessionLifetime time.Duration
	// OffsetsRetention is how long unused committed offsets are kept (offsets.retention.minutes). The default is 7 days.
	OffsetsRetention time.Duration
	// Group are the settings of the group coordinator.
	Group group.Options
	// Share has the limits of share groups that do not set their own. The default is 5 deliveries, and 2,000 locks of 30 s.
	Share share.Limits
	// MaxConnections bounds open connections, each of which has two goroutines and a buffer. The default is 10,000.
	MaxConnections int
	// InflightBytes bounds the memory of unanswered requests, and separately the memory of unsent answers to fetches. The default is 512
	// MiB.
	InflightBytes limit.Bytes
	// IdleTimeout closes a connection that has sent no request for this long (connections.max.idle.ms). The default is 10 minutes.
	IdleTimeout time.Duration
	// StallTimeout is how long a client may pause within a TLS handshake or a frame, and how long it may take to authenticate. The default
	// is 30 s.
	StallTimeout time.Duration
	// Report is called for errors that cannot be sent to a client, such as a panic that ended a connection. It may be nil.
	Report func(error)
}

func (o Options) withDefaults() Options {
	if o.Clock == nil {
		o.Clock = clock.System{}
	}
	if o.OffsetsRetention == 0 {
		o.OffsetsRetention = offsetsRetention
	}
	if o.Share == (share.Limits{}) {
		o.Share = share.Limits{Deliveries: 5, Locks: 2000, Lock: 30 * time.Second}
	}
	if o.MaxConnections == 0 {
		o.MaxConnections = 10_000
	}
	if o.InflightBytes == 0 {
		o.InflightBytes = 512 * limit.MiB
	}
	if o.IdleTimeout == 0 {
		o.IdleTimeout = 10 * time.Minute
	}
	if o.StallTimeout == 0 {
		o.StallTimeout = stallTimeout
	}
	if o.Report == nil {
		o.Report = func(error) {}
	}
	return o
}

// Server is a Kafka broker over a log.
type Server struct {
	options             Options
	log                 Log
	access              *access.Store
	rates               rates
	meters              *meters
	coordinator         *coordinator
	shares              *shareCoordinator
	shareSessions       shareSessions
	refusedTopics       refusedTopics
	requestBudget       *budget // bytes of requests that were not answered yet
	decodeBudget        *budget // bytes that decoding may take, see decodeFactor
	sessions            *fetchSessions
	fetchBudget         *budget      // bytes of answers to fetches that were not sent yet
	logins              *access.Gate // Options.Gate, or one that only queues the salting of passwords
	buffers             buffers      // for the records that fetches read
	sendfileUnsupported atomic.Bool  // set once sendfile has proved unsupported; fetches then read into memory
	shutdownGrace       time.Duration
	// stopping is closed when Serve begins to shut down. No further request is then begun, and waiting requests are answered at once.
	stopping chan struct{}

	mu struct {
		sync.Mutex
		conns map[*conn]struct{}
	}
}

// Open makes a server and replays __consumer_offsets, __group_members and __share_group_state. It starts nothing.
func Open(ctx context.Context, o Options) (*Server, error) {
	if o.Log == nil || o.Catalog == nil || o.ClusterID == "" {
		return nil, errs.New(errs.Invalid, "kafka: Log, Catalog and ClusterID are needed")
	}
	o = o.withDefaults()
	s := &Server{
		options:       o,
		log:           o.Log,
		access:        access.NewStore(o.Log),
		requestBudget: newBudget(int64(o.InflightBytes)),
		fetchBudget:   newBudget(int64(o.InflightBytes)),
		decodeBudget:  newBudget(decodeFactor * maxNonProduceRequest),
		meters:        newMeters(),
		shutdownGrace: shutdownGrace,
		stopping:      make(chan struct{}),
	}
	s.logins = o.Gate
	if o.Gate == nil {
		s.logins = access.NewGate(s.access, nil)
	}
	s.sessions = newFetchSessions(o.Clock)
	s.mu.conns = map[*conn]struct{}{}
	var err error
	if s.coordinator, err = openCoordinator(ctx, o, s.aclSnapshot, s.stopping); err == nil {
		s.shares, err = openShares(ctx, o, s.coordinator)
	}
	return s, err
}

// shutdownGrace is the grace period at shutdown in which begun requests may still be answered.
const shutdownGrace = 3 * time.Second

// Serve accepts connections until ctx ends, or one of the listeners fails: then it closes the listeners, stops reading, answers the requests
// in progress, closes the connections and returns the failure. It is called once. When it returns no goroutine of the server is left.
func (s *Server) Serve(ctx context.Context, listeners ...net.Listener) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	answering, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	var coordinating, serving sync.WaitGroup
	coordinating.Go(func() { s.coordinator.run(answering) })
	coordinating.Go(func() { s.shares.run(answering) })
	for _, l := range listeners {
		serving.Go(func() {
			if err := s.accept(ctx, answering, l, &serving); err != nil {
				cancel(err)
			}
		})
	}
	<-ctx.Done()
	s.stop(listeners)
	late := time.AfterFunc(s.shutdownGrace, end)
	serving.Wait()
	late.Stop()
	end()
	coordinating.Wait()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return nil
}

// stop closes the listeners and wakes the connections out of their reads.
func (s *Server) stop(listeners []net.Listener) {
	close(s.stopping)
	for _, l := range listeners {
		l.Close()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.mu.conns {
		c.net.SetReadDeadline(longAgo)
	}
}

// accept accepts connections until ctx ends. Each connection is served until answering ends, which is later.
func (s *Server) accept(ctx, answering context.Context, l net.Listener, serving *sync.WaitGroup) error {
	for {
		nc, err := l.Accept()
		if ctx.Err() != nil {
			if err == nil {
				nc.Close()
			}
			return nil
		}
		if errors.Is(err, net.ErrClosed) {
			return errs.New(errs.Unavailable, "kafka: accepting on %s: %w", l.Addr(), err)
		}
		if err != nil {
			// The error is temporary, such as a lack of file descriptors or a client that has already disconnected.
			clock.Sleep(ctx, 50*time.Millisecond)
			continue
		}
		c := newConn(s, nc)
		if c.limitUnsent() != nil || !s.add(c) {
			nc.Close()
			continue
		}
		serving.Go(func() {
			defer s.remove(c)
			c.serve(answering)
		})
	}
}

func (s *Server) add(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.conns) >= s.options.MaxConnections {
		return false
	}
	s.mu.conns[c] = struct{}{}
	if _, encrypted := c.net.(*tls.Conn); encrypted {
		s.meters.accepted.tls.Add(1)
	} else {
		s.meters.accepted.clear.Add(1)
	}
	return true
}

func (s *Server) remove(c *conn) {
	for who, partitions := range s.shareSessions.removeConn(c) {
		s.shares.release(who, partitions)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.conns, c)
}
