package external

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// The nodes of a sharded cluster are the members of one consumer group. The member that is assigned the partition of __commits writes.
const (
	// sessionTimeout is the lowest that brokers allow by default. A member that is silent for so long is removed.
	sessionTimeout = 6 * time.Second
	heartbeatEvery = 500 * time.Millisecond
	// rebalanceTimeout is how long a rebalance waits for a member that still sends heartbeats.
	rebalanceTimeout = 15 * time.Second
	// electEvery is how often a member looks whether it has news for the group.
	electEvery = 100 * time.Millisecond
	// unfitTime is how long a member that could not take over leaves that to others.
	unfitTime = 5 * time.Second
)

// groupID is the consumer group of a database's nodes.
func (o *Options) groupID() string { return DefaultName + "." + o.Name }

// candidacy is what a member tells the group when it joins, as the user data of its metadata: see docs/internals/format/external.md.
type candidacy struct {
	log.ShardMember
	// Fit is set if the member could become the writer. Term is the newest term that it knows, and Chosen is set if it is that term's writer.
	Fit    bool   `json:"fit,omitempty"`
	Term   uint64 `json:"term,omitempty"`
	Chosen bool   `json:"chosen,omitempty"`
	// Revision makes a broker start a rebalance when nothing else has changed.
	Revision uint64 `json:"revision,omitempty"`
}

// verdict is the result of an election, which each member gets as the user data of its assignment. Term rises with each new writer.
type verdict struct {
	Term   uint64     `json:"term"`
	Writer log.Member `json:"writer"` // id 0: nobody is fit
}

// elect keeps the writer of the newest term, and otherwise chooses a member that is fit. It returns that member's index, or -1.
func elect(members []candidacy) (writer int, v verdict) {
	for _, m := range members {
		v.Term = max(v.Term, m.Term)
	}
	if writer = slices.IndexFunc(members, func(m candidacy) bool { return m.Chosen && m.Term == v.Term }); writer < 0 {
		if writer = slices.IndexFunc(members, func(m candidacy) bool { return m.Fit && !m.Follow }); writer < 0 {
			return -1, v
		}
		v.Term++
	}
	v.Writer = members[writer].Member
	return writer, v
}

// readCandidacy returns the zero candidacy for the metadata of another program.
func readCandidacy(metadata []byte) (c candidacy) {
	var m kmsg.ConsumerMemberMetadata
	if m.ReadFrom(metadata) != nil || json.Unmarshal(m.UserData, &c) != nil {
		return candidacy{}
	}
	return c
}

// election is a node's part in the group. It implements kgo.GroupBalancer.
type election struct {
	log  *Log
	self log.ShardMember
	fit  func() bool
	// news is called after a verdict or the list of members has changed.
	news func()
	mu   struct {
		sync.Mutex
		said    candidacy // at the last join
		verdict verdict
		// verdicts counts the verdicts received. chosen is set if the last one names this node. fresh is set unless lost was called since
		// the join that led to that verdict.
		verdicts      uint64
		chosen, fresh bool
		revision      uint64
		unfitUntil    time.Time
		members       []log.ShardMember
		fault         error
	}
}

// ProtocolName implements kgo.GroupBalancer.
func (e *election) ProtocolName() string { return "miracledb-writer" }

// IsCooperative implements kgo.GroupBalancer. The writer continues during a rebalance, since the transactional id fences it.
func (e *election) IsCooperative() bool { return false }

func (e *election) candidacy() candidacy {
	fit := !e.self.Follow && e.fit()
	e.mu.Lock()
	defer e.mu.Unlock()
	return candidacy{e.self, fit && time.Now().After(e.mu.unfitUntil), e.mu.verdict.Term, e.mu.chosen, e.mu.revision}
}

// JoinGroupMetadata implements kgo.GroupBalancer.
func (e *election) JoinGroupMetadata(topics []string, _ map[string][]int32, _ int32) []byte {
	c := e.candidacy()
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.said = c
	data, _ := json.Marshal(c) // plain fields
	return (&kmsg.ConsumerMemberMetadata{Topics: topics, UserData: data}).AppendTo(nil)
}

// assignments are the outcome of a rebalance.
type assignments []kmsg.SyncGroupRequestGroupAssignment

func (a assignments) Balance(map[string]int32) kgo.IntoSyncAssignment            { return a }
func (a assignments) IntoSyncAssignment() []kmsg.SyncGroupRequestGroupAssignment { return a }

// MemberBalancer implements kgo.GroupBalancer.
func (e *election) MemberBalancer(members []kmsg.JoinGroupResponseMember) (kgo.GroupMemberBalancer, map[string]struct{}, error) {
	candidates := make([]candidacy, len(members))
	for i, m := range members {
		candidates[i] = readCandidacy(m.ProtocolMetadata)
	}
	writer, v := elect(candidates)
	data, err := json.Marshal(v)
	var out assignments
	for i, m := range members {
		a := kmsg.ConsumerMemberAssignment{UserData: data}
		if i == writer {
			a.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: e.log.commits.topic.Name, Partitions: []int32{0}}}
		}
		out = append(out, kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: a.AppendTo(nil)})
	}
	return out, nil, err
}

// ParseSyncAssignment implements kgo.GroupBalancer. The client gets no partition, because the log reads __commits itself.
func (e *election) ParseSyncAssignment(assignment []byte) (map[string][]int32, error) {
	var a kmsg.ConsumerMemberAssignment
	var v verdict
	if err := a.ReadFrom(assignment); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(a.UserData, &v); err != nil {
		return nil, err
	}
	e.mu.Lock()
	e.mu.verdict, e.mu.fault = v, nil
	e.mu.chosen = len(a.Topics) > 0 && time.Now().After(e.mu.unfitUntil)
	e.mu.verdicts, e.mu.fresh = e.mu.verdicts+1, e.mu.said.Revision == e.mu.revision
	e.mu.Unlock()
	e.news()
	return map[string][]int32{}, nil
}

// OnGroupManageError implements kgo.HookGroupManageError.
func (e *election) OnGroupManageError(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.mu.fault == nil {
		e.log.opts.Warn(fmt.Sprintf("consumer group %s: %v", e.log.opts.groupID(), err))
	}
	e.mu.fault = err
}

// writes reports whether the group wants this node to write.
func (e *election) writes() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mu.chosen && e.mu.fresh
}

// lost asks the group again after this node was fenced, which does not prove that it has a successor. With unfit it asks for another writer.
func (e *election) lost(unfit bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.fresh, e.mu.revision = false, e.mu.revision+1
	if unfit {
		e.mu.chosen, e.mu.unfitUntil = false, time.Now().Add(unfitTime)
	}
}

// run is a member of the group until ctx ends.
func (e *election) run(ctx context.Context) error {
	alive, kill := context.WithCancel(context.Background())
	defer kill()
	client, err := kgo.NewClient(append(slices.Clone(e.log.cluster.client.Opts()),
		kgo.WithContext(alive),
		kgo.ConsumerGroup(e.log.opts.groupID()),
		kgo.ConsumeTopics(e.log.commits.topic.Name),
		kgo.Balancers(e),
		kgo.WithHooks(e),
		kgo.DisableAutoCommit(),
		kgo.SessionTimeout(sessionTimeout),
		kgo.HeartbeatInterval(heartbeatEvery),
		kgo.RebalanceTimeout(rebalanceTimeout),
	)...)
	if err != nil {
		return err
	}
	tick := time.NewTicker(electEvery)
	defer tick.Stop()
	var listed uint64   // the number of verdicts when the members were last listed
	var asked candidacy // the candidacy for which a rebalance was requested
	for ; ctx.Err() == nil; <-tick.C {
		now := e.candidacy()
		e.mu.Lock()
		said, verdicts, vacant := e.mu.said, e.mu.verdicts, e.mu.verdict.Writer.ID == 0
		e.mu.Unlock()
		// The group must vote again if this node has lost the log since it joined, or has become fit while there is no writer.
		if stale := now.Revision != said.Revision || vacant && now.Fit && !said.Fit; !stale {
			asked = candidacy{}
		} else if verdicts > 0 && now != asked {
			asked = now
			client.ForceRebalance()
		}
		if listed != verdicts && e.list(ctx) {
			listed = verdicts
		}
	}
	leaving, cancel := context.WithTimeout(alive, time.Second)
	defer cancel()
	_ = client.LeaveGroupContext(leaving) // otherwise the session times out
	kill()
	client.Close()
	return nil
}

// list stores the group's members, and reports whether it could.
func (e *election) list(ctx context.Context) bool {
	members, stable, err := e.log.cluster.members(ctx, e.log.opts.groupID())
	if err != nil || !stable {
		return false
	}
	e.mu.Lock()
	e.mu.members = members
	e.mu.Unlock()
	e.news()
	return true
}

// members lists a group by shard. During a rebalance the list is not stable, and may be empty. Errors: Denied, the cluster's.
func (c *cluster) members(ctx context.Context, group string) (members []log.ShardMember, stable bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{group}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil || len(resp.Groups) != 1 {
		return nil, false, err
	}
	g := resp.Groups[0]
	switch err := kerr.ErrorForCode(g.ErrorCode); err {
	case nil, kerr.GroupIDNotFound:
	case kerr.GroupAuthorizationFailed:
		return nil, false, errs.New(errs.Denied, "the Kafka cluster denies the consumer group %s", group).WithHint("Allow Read and Describe on it for the server's Kafka user.")
	default:
		return nil, false, err
	}
	for _, m := range g.Members {
		if c := readCandidacy(m.ProtocolMetadata); c.ID != 0 {
			members = append(members, c.ShardMember)
		}
	}
	log.SortShardMembers(members)
	return members, g.State == "Stable" || len(g.Members) == 0, nil
}
