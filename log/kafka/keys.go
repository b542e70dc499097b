package kafka

import (
	"context"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/errs"
)

const (
	produceKey      = 0
	fetchKey        = 1
	offsetCommitKey = 8
	apiVersionsKey  = 18
	endTxnKey       = 26
	deleteGroupsKey = 42
	offsetDeleteKey = 47
	shareFetchKey   = 78
)

// api describes one API key: the range of versions that we serve, the first flexible version (KIP-482), and the function that the
// connection's reader calls to begin a request.
type api struct {
	min, max, flexible int16
	begin              func(*Server, context.Context, *request) (finisher, error)
}

// apis are the keys that we serve: Kafka 3.9's highest versions, and Kafka 4's where transactions (KIP-890) and consumer groups (KIP-848)
// need them. The three numbers of an entry are the lowest, the highest and the first flexible version.
//
// Some old clients detect a feature by looking for version 0 of a key. librdkafka before 2.12 compresses only if Produce 0 is offered, and
// speaks the group protocol only if JoinGroup 0 is. Produce 0 to 2 (message formats 0 and 1) are offered for that alone and refused per
// partition, as Kafka 4 does (KAFKA-18659).
var apis map[int16]api

func init() {
	apis = map[int16]api{
		produceKey:          {0, 13, 9, (*Server).beginProduce},
		fetchKey:            {4, 17, 12, withDecoding((*Server).fetch)},
		2:                   {0, 9, 6, withDecoding((*Server).listOffsets)},
		3:                   {0, 12, 9, withDecoding((*Server).metadata)},
		offsetCommitKey:     {1, 9, 8, withDecoding((*Server).offsetCommit)},
		9:                   {1, 9, 6, withDecoding((*Server).offsetFetch)},
		10:                  {0, 6, 3, withDecoding((*Server).findCoordinator)},
		11:                  {0, 9, 6, withDecoding((*Server).joinGroup)},
		12:                  {0, 4, 4, withDecoding((*Server).heartbeat)},
		13:                  {0, 5, 4, withDecoding((*Server).leaveGroup)},
		14:                  {0, 5, 4, withDecoding((*Server).syncGroup)},
		15:                  {0, 5, 5, withDecoding((*Server).describeGroups)},
		16:                  {0, 5, 3, withDecoding((*Server).listGroups)},
		saslHandshakeKey:    {0, 1, 2, (*Server).beginSASLHandshake},
		apiVersionsKey:      {0, 4, 3, withDecoding((*Server).apiVersions)},
		19:                  {0, 7, 5, withDecoding((*Server).createTopics)},
		20:                  {0, 6, 4, withDecoding((*Server).deleteTopics)},
		21:                  {0, 2, 2, withDecoding((*Server).deleteRecords)},
		22:                  {0, 5, 2, withDecoding((*Server).initProducerID)},
		23:                  {2, 4, 4, withDecoding((*Server).offsetForLeaderEpoch)},
		24:                  {0, 3, 3, withDecoding((*Server).addPartitionsToTxn)},
		25:                  {0, 4, 3, withDecoding((*Server).addOffsetsToTxn)},
		endTxnKey:           {0, 5, 3, withDecoding((*Server).endTxn)},
		28:                  {0, 5, 3, withDecoding((*Server).txnOffsetCommit)},
		29:                  {1, 3, 2, withDecoding((*Server).describeACLs)},
		30:                  {1, 3, 2, withDecoding((*Server).createACLs)},
		31:                  {1, 3, 2, withDecoding((*Server).deleteACLs)},
		32:                  {0, 4, 4, withDecoding((*Server).describeConfigs)},
		33:                  {0, 2, 2, withDecoding((*Server).alterConfigs)},
		35:                  {1, 4, 2, withDecoding((*Server).describeLogDirs)},
		saslAuthenticateKey: {0, 2, 2, (*Server).beginSASLAuthenticate},
		37:                  {0, 3, 2, withDecoding((*Server).createPartitions)},
		deleteGroupsKey:     {0, 2, 2, withDecoding((*Server).deleteGroups)},
		43:                  {0, 2, 2, withDecoding((*Server).electLeaders)},
		44:                  {0, 1, 1, withDecoding((*Server).incrementalAlterConfigs)},
		46:                  {0, 0, 0, withDecoding((*Server).listPartitionReassignments)},
		offsetDeleteKey:     {0, 0, 1, withDecoding((*Server).offsetDelete)},
		48:                  {0, 1, 1, withDecoding((*Server).describeClientQuotas)},
		49:                  {0, 1, 1, withDecoding((*Server).alterClientQuotas)},
		50:                  {0, 0, 0, withDecoding((*Server).describeScramCredentials)},
		51:                  {0, 0, 0, withDecoding((*Server).alterScramCredentials)},
		55:                  {0, 2, 0, withDecoding((*Server).describeQuorum)},
		60:                  {0, 2, 0, withDecoding((*Server).describeCluster)},
		61:                  {0, 0, 0, withDecoding((*Server).describeProducers)},
		65:                  {0, 0, 0, withDecoding((*Server).describeTransactions)},
		66:                  {0, 2, 0, withDecoding((*Server).listTransactions)},
		68:                  {0, 1, 0, withDecoding((*Server).consumerGroupHeartbeat)},
		69:                  {0, 1, 0, withDecoding((*Server).consumerGroupDescribe)},
		74:                  {0, 1, 0, withDecoding((*Server).listConfigResources)},
		76:                  {1, 1, 0, withDecoding((*Server).shareGroupHeartbeat)},
		77:                  {1, 1, 0, withDecoding((*Server).shareGroupDescribe)},
		shareFetchKey:       {1, 2, 0, withDecoding((*Server).shareFetch)},
		79:                  {1, 2, 0, withDecoding((*Server).shareAcknowledge)},
		90:                  {0, 1, 0, withDecoding((*Server).describeShareGroupOffsets)},
		91:                  {0, 0, 0, withDecoding((*Server).alterShareGroupOffsets)},
		92:                  {0, 0, 0, withDecoding((*Server).deleteShareGroupOffsets)},
	}
}

// withDecoding turns a handler into a begin function. The request is decoded on arrival, under the server's budget for decoding. When its turn
// comes, it is forwarded if necessary, authorized, and passed to serve.
func withDecoding[Q any, P interface {
	*Q
	kmsg.Request
}](serve func(*Server, context.Context, *request, P) answer) func(*Server, context.Context, *request) (finisher, error) {
	return func(s *Server, ctx context.Context, r *request) (finisher, error) {
		taken, err := s.decodeBudget.acquire(ctx, int64(len(r.body))*decodeFactor)
		if err != nil {
			return nil, err
		}
		q := P(new(Q))
		q.SetVersion(r.version)
		err = q.ReadFrom(r.body)
		// kmsg reads a compact string of any length, but writes none that Kafka would refuse: no response or record could hold it.
		if err == nil && len(r.body) > math.MaxInt16 && q.IsFlexible() && q.AppendTo(make([]byte, 0, len(r.body))) == nil {
			err = errs.New(errs.Invalid, "a string is longer than %d bytes", math.MaxInt16)
		}
		s.decodeBudget.release(taken)
		if err != nil {
			return nil, errs.New(errs.Invalid, "kafka: decoding API key %d version %d: %w", r.key, r.version, err)
		}
		return func(ctx context.Context) (answer, error) {
			if !r.forwarded && !s.options.leads() {
				if a, err := s.handleOnFollower(ctx, r, q); a != nil || err != nil {
					return answer{response: a}, err
				}
			}
			if a := s.rejectionResponse(r, q); a != nil {
				return answer{response: a}, nil
			}
			return serve(s, ctx, r, q), nil
		}, nil
	}
}

// serveOnArrival decodes and serves a request on the connection's reader, before the next request is read. Only its answer waits for its turn.
func serveOnArrival[Q any, P interface {
	*Q
	kmsg.Request
}](ctx context.Context, s *Server, r *request, serve func(P) answer) (finisher, error) {
	finish, err := withDecoding(func(_ *Server, _ context.Context, _ *request, q P) answer { return serve(q) })(s, ctx, r)
	if err != nil {
		return nil, err
	}
	a, err := finish(ctx)
	return func(context.Context) (answer, error) { return a, err }, nil
}
