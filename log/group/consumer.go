package group

import (
	"bytes"
	"cmp"
	"slices"
	"time"
)

// This file handles the heartbeats of consumer groups (KIP-848) and share groups (KIP-932). A heartbeat finds or admits its member, updates
// the member's subscription (subscribe.go), and starts a new group epoch with new targets (assign.go) if anything has changed. It then
// moves the member towards its target (reconcile.go). A static member is one with an instance id, under which it can return after a
// restart.

// The member epochs that have a special meaning in a heartbeat (KIP-848).
const (
	joinEpoch        = 0
	leaveEpoch       = -1
	leaveStaticEpoch = -2 // a static member leaves temporarily, and keeps its partitions until its session expires
)

// TopicPartition identifies a partition by its topic's id, which differs for a topic that was dropped and created again.
type TopicPartition struct {
	Topic     [16]byte
	Partition int32
}

// Topic is what groups need to know about a topic.
type Topic struct {
	Name       string   `json:"name"`
	ID         [16]byte `json:"id"`
	Partitions int32    `json:"partitions"`
	Internal   bool     `json:"internal,omitempty"`
}

// Viewer is the identity that decides which topics a member may see.
type Viewer struct {
	Principal string `json:"principal"`
	Host      string `json:"host"`
}

// Topics is the Input that tells the machine which topics exist. May reports whether a viewer may see a topic; if it is nil, all may.
// Topics has no reply.
type Topics struct {
	All []Topic
	May func(who Viewer, topic string) bool
}

// ConsumerHeartbeat is the only request of a member of a consumer group (ConsumerGroupHeartbeat, KIP-848) or of a share group
// (ShareGroupHeartbeat, KIP-932). With it the member joins, stays alive, changes its subscription, confirms what it owns, and leaves. Its
// reply is a ConsumerReply.
type ConsumerHeartbeat struct {
	Token                Token
	Share                bool // the group is, or is to be, a share group
	Group                string
	Member               string
	Epoch                int32 // 0 joins, -1 leaves, -2 leaves for a while
	Instance             string
	Rack                 string
	ClientID, ClientHost string
	Viewer               Viewer           // Regex matches only the topics that this viewer may see
	RebalanceTimeout     time.Duration    // 0 means unchanged
	Session, Interval    time.Duration    // the group's own timeout and interval; 0 selects the Options
	Topics               []string         // nil means unchanged
	Regex                *string          // nil means unchanged, and "" removes the regex
	Assignor             string           // "" means unchanged
	Owned                []TopicPartition // the partitions that the member owns now; nil if it does not report them
}

// ConsumerReply answers a ConsumerHeartbeat.
type ConsumerReply struct {
	Fault
	Member   string
	Epoch    int32
	Interval time.Duration // until the next heartbeat
	// If Assignment is set, Assigned is the member's whole assignment. Otherwise the assignment is unchanged.
	Assignment bool
	Assigned   []TopicPartition
}

// Fault is the reason why a request is refused. The zero Fault means success.
type Fault struct {
	Code    Code
	Message string
}

func (ConsumerHeartbeat) input() {}
func (Topics) input()            {}

// consumers is the state of a consumer group or a share group. The group's epoch is stored in group.generation.
type consumers struct {
	share   bool // a share group, in which no member owns a partition exclusively
	members map[string]*consumer
	order   []*consumer // the members in the order of joining
	// owner has the member to which each partition is assigned, or which has not yet confirmed its revocation.
	owner map[TopicPartition]*consumer
	// topics are the subscribed topics of all members, as they were when the targets were computed. patterns are the regexes in use.
	topics   map[string]Topic
	patterns map[string]*pattern
}

// consumer is a member of a consumer group or a share group.
type consumer struct {
	id, instance, rack   string
	clientID, clientHost string
	viewer               Viewer
	topics               []string // by name, sorted
	regex                string
	assignor             string
	subscribed           []string // the names in topics that exist, and the matches of regex, sorted
	session, rebalance   time.Duration
	since                int32 // the group's epoch when it joined
	expires              time.Time
	epoch, previous      int32
	target               partitions
	// assigned are the partitions that the member may use, and revoking those that it must give up by revokeBy. It owns both. Each
	// partition maps to the epoch in which it was assigned.
	assigned, revoking map[TopicPartition]int32
	revokeBy           time.Time
	waiting            bool // for partitions of its target that others own
}

func newConsumers(share bool) *consumers {
	return &consumers{share: share, members: map[string]*consumer{}, owner: map[TopicPartition]*consumer{}, patterns: map[string]*pattern{}}
}

func (m *Machine) consume(in ConsumerHeartbeat) {
	var r ConsumerReply
	var fault *Fault
	if in.Epoch < joinEpoch {
		r, fault = m.consumerLeaves(in)
	} else {
		r, fault = m.consumerBeats(in)
	}
	if fault != nil {
		r = ConsumerReply{Fault: *fault}
	}
	m.reply(in.Token, r)
}

// consumerBeats handles the heartbeat of a member that joins or stays.
func (m *Machine) consumerBeats(in ConsumerHeartbeat) (ConsumerReply, *Fault) {
	if in.Assignor != "" && assignors[in.Assignor] == nil {
		return ConsumerReply{}, &Fault{unsupportedAssignor, "the assignors are uniform and range, not " + in.Assignor}
	}
	g, fault := m.consumerGroup(in)
	if fault != nil {
		return ConsumerReply{}, fault
	}
	c, fault := m.consumer(g, in)
	if fault != nil {
		m.forget(g)
		return ConsumerReply{}, fault
	}
	known := g.consumers.members[c.id] != nil
	changed, fault := m.subscribe(g.consumers, c, in)
	if fault != nil {
		m.forget(g)
		return ConsumerReply{}, fault
	}
	if !known {
		m.admitConsumer(g, c, in.Member)
	}
	c.session = cmp.Or(in.Session, m.options.ConsumerSession)
	c.expires = m.now.Add(c.session)
	m.note(g, c.id)
	if changed || !known {
		m.resolve(g.consumers)
		m.rebalance(g)
	}
	r := ConsumerReply{Member: c.id, Interval: cmp.Or(in.Interval, m.options.ConsumerHeartbeat)}
	// A member sends all fields when it joins or has lost a reply, and then needs its assignment even if that is unchanged (KIP-848).
	hasSubscription := in.Topics != nil || in.Regex != nil
	full := in.RebalanceTimeout > 0 && hasSubscription && in.Owned != nil
	reconcile := m.reconcile
	if in.Share {
		reconcile, full = m.reconcileSharer, in.Topics != nil || in.Epoch != c.epoch
	}
	if reconcile(g, c, in.Owned) || full || in.Epoch == joinEpoch {
		r.Assignment, r.Assigned = true, sorted(c.assigned)
	}
	r.Epoch = c.epoch
	return r, nil
}

// consumerGroup returns the group of a heartbeat. A joining member creates the group, or converts an empty classic group, which keeps its
// offsets.
func (m *Machine) consumerGroup(in ConsumerHeartbeat) (*group, *Fault) {
	g := m.groups[in.Group]
	switch {
	case g == nil && in.Epoch != joinEpoch:
		return nil, &Fault{unknownMember, "there is no group " + in.Group}
	case g == nil && m.Full():
		return nil, &Fault{groupFull, "there are too many groups"}
	case g == nil:
		g = m.newGroup(in.Group)
	case len(g.members) > 0:
		return nil, &Fault{groupIDNotFound, "group " + in.Group + " has members of the classic protocol: stop them before others join it"}
	}
	if in.Share != g.shares() && !g.mayChangeType() {
		return nil, &Fault{groupIDNotFound, "group " + in.Group + " is a " + string(g.kind()) + " group: delete it before others join it"}
	}
	if g.consumers == nil || g.consumers.share != in.Share {
		if in.Epoch != joinEpoch {
			return nil, &Fault{unknownMember, "group " + in.Group + " has no members"}
		}
		g.consumers, g.state, g.protocolType = newConsumers(in.Share), Empty, protocolType(in.Share)
	}
	return g, nil
}

// consumer returns the member that has sent a heartbeat, and checks its instance id and epoch. For an unknown member that joins, it returns
// a new consumer that is not in the group yet.
func (m *Machine) consumer(g *group, in ConsumerHeartbeat) (*consumer, *Fault) {
	k := g.consumers
	c := k.members[in.Member]
	if in.Instance != "" {
		static := k.static(in.Instance)
		switch {
		case static == nil && in.Epoch != joinEpoch:
			return nil, &Fault{unknownMember, "instance " + in.Instance + " is unknown"}
		case static != nil && static.id != in.Member && in.Epoch != joinEpoch:
			return nil, &Fault{fencedInstance, "instance " + in.Instance + " is member " + static.id + " now"}
		case static != nil && static.id != in.Member && static.epoch != leaveStaticEpoch:
			return nil, &Fault{unreleasedInstance, "instance " + in.Instance + " is member " + static.id + ", which has not left"}
		}
		c = static
	}
	if in.Epoch == joinEpoch {
		switch holder := k.members[in.Member]; {
		case c == nil && len(k.order) >= m.options.MaxMembers:
			return nil, &Fault{groupFull, "the group has reached its maximum size"}
		case holder != nil && holder != c:
			return nil, &Fault{fencedInstance, "member " + in.Member + " is another instance"}
		case c == nil:
			return &consumer{id: in.Member, instance: in.Instance}, nil
		}
		m.readmit(g, c, in.Member)
		return c, nil
	}
	switch {
	case c == nil:
		return nil, &Fault{unknownMember, "member " + in.Member + " is not in group " + in.Group}
	case in.Epoch == c.epoch:
	case in.Epoch == c.previous && (in.Share || ownsOnly(c.assigned, in.Owned)):
		// The reply with the member's new epoch was lost, so the previous epoch is accepted.
	default:
		return nil, &Fault{fencedEpoch, "the member is at another epoch: it must give up its partitions and join again"}
	}
	return c, nil
}

// readmit handles a known member that joins again, possibly under a new id. It releases the member's partitions and keeps its target, which
// reconcile then assigns again.
func (m *Machine) readmit(g *group, c *consumer, id string) {
	k := g.consumers
	k.free(c.assigned)
	k.free(c.revoking)
	c.assigned, c.revoking, c.waiting = map[TopicPartition]int32{}, nil, false
	c.epoch, c.previous = joinEpoch, joinEpoch
	delete(k.members, c.id)
	c.id = id
	k.members[id] = c
	m.note(g, "")
}

func (m *Machine) admitConsumer(g *group, c *consumer, id string) {
	c.assigned, c.since = map[TopicPartition]int32{}, g.generation
	g.consumers.members[id] = c
	g.consumers.order = append(g.consumers.order, c)
}

func (m *Machine) consumerLeaves(in ConsumerHeartbeat) (ConsumerReply, *Fault) {
	g := m.groups[in.Group]
	if g != nil && g.shares() != in.Share {
		g = nil
	}
	c, fault := g.leaver(in.Member, in.Instance)
	if fault != nil {
		return ConsumerReply{}, fault
	}
	if in.Epoch == leaveStaticEpoch {
		g.consumers.free(c.revoking)
		c.revoking, c.epoch = nil, leaveStaticEpoch
		m.note(g, c.id)
	} else {
		m.removeConsumers(g, c)
	}
	return ConsumerReply{Member: in.Member, Epoch: in.Epoch, Interval: cmp.Or(in.Interval, m.options.ConsumerHeartbeat)}, nil
}

// leaver returns the member that is leaving. An administrator may identify it by its instance id alone.
func (g *group) leaver(member, instance string) (*consumer, *Fault) {
	if g == nil || g.consumers == nil {
		return nil, &Fault{unknownMember, "the group has no such member"}
	}
	c := g.consumers.members[member]
	if instance != "" {
		c = g.consumers.static(instance)
		if c != nil && member != "" && c.id != member {
			return nil, &Fault{fencedInstance, "instance " + instance + " is member " + c.id + " now"}
		}
	}
	if c == nil {
		return nil, &Fault{unknownMember, "the group has no such member"}
	}
	return c, nil
}

// any reports whether there are members.
func (k *consumers) any() bool { return k != nil && len(k.order) > 0 }

func (k *consumers) static(instance string) *consumer {
	for _, c := range k.order {
		if c.instance == instance {
			return c
		}
	}
	return nil
}

// removeConsumers removes members, and distributes their partitions over the others.
func (m *Machine) removeConsumers(g *group, gone ...*consumer) {
	k := g.consumers
	for _, c := range gone {
		k.free(c.assigned)
		k.free(c.revoking)
		delete(k.members, c.id)
	}
	k.order = slices.DeleteFunc(k.order, func(c *consumer) bool { return k.members[c.id] != c })
	if !k.any() {
		g.emptied = m.now
	}
	m.resolve(k)
	m.rebalance(g)
	m.forget(g)
}

// rebalance starts a new group epoch, and computes a target for every member. The members learn of it through their heartbeats.
func (m *Machine) rebalance(g *group) {
	g.generation++
	m.note(g, "")
	k := g.consumers
	for i, target := range assignors[k.assignor()](k.order, k.topics) {
		k.order[i].target = target
	}
}

// assignor returns the name of the assignor that most members ask for. The default, also for a tie, is uniform.
func (k *consumers) assignor() string {
	if k.share {
		return simpleAssignor
	}
	votes := map[string]int{}
	for _, c := range k.order {
		votes[c.assignor]++
	}
	if votes[rangeAssignor] > votes[uniformAssignor] {
		return rangeAssignor
	}
	return uniformAssignor
}

// expireConsumers removes the members whose session has expired, or that have not given up revoked partitions in time.
func (m *Machine) expireConsumers(g *group) {
	var gone []*consumer
	for _, c := range g.consumers.order {
		if !c.wake().After(m.now) {
			gone = append(gone, c)
		}
	}
	if len(gone) > 0 {
		m.removeConsumers(g, gone...)
	}
}

// wake returns the time at which the member is removed, unless a heartbeat comes first.
func (c *consumer) wake() time.Time {
	if len(c.revoking) > 0 && c.revokeBy.Before(c.expires) {
		return c.revokeBy
	}
	return c.expires
}

// state returns the group's state by Kafka's names. It is never Assigning, because the targets are computed in the step that starts an
// epoch.
func (k *consumers) state(epoch int32) State {
	if len(k.order) == 0 {
		return Empty
	}
	if k.share {
		return Stable // no member waits for another to release a partition
	}
	for _, c := range k.order {
		isReconciled := c.epoch == epoch && !c.waiting && len(c.revoking) == 0
		if !isReconciled && c.epoch != leaveStaticEpoch {
			return Reconciling
		}
	}
	return Stable
}

func sorted[V any](set map[TopicPartition]V) []TopicPartition {
	out := make([]TopicPartition, 0, len(set))
	for tp := range set {
		out = append(out, tp)
	}
	slices.SortFunc(out, func(a, b TopicPartition) int {
		return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Partition, b.Partition))
	})
	return out
}
