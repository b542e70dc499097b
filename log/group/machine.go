package group

import (
	"hash/maphash"
	"slices"
	"sort"
	"time"
)

// Options are the coordinator's settings. The zero value selects Kafka's defaults, except for the rebalance delay.
type Options struct {
	// InitialRebalanceDelay is how long the first join of an empty group waits for other members. The default is no delay.
	InitialRebalanceDelay time.Duration
	// MinSession and MaxSession bound a member's session timeout. The defaults are 6 s and 30 min.
	MinSession, MaxSession time.Duration
	// ConsumerSession is the session timeout of a consumer group's members, and ConsumerHeartbeat their heartbeat interval. In KIP-848 the
	// server decides both. The defaults are 45 s and 5 s.
	ConsumerSession, ConsumerHeartbeat time.Duration
	// MaxMembers bounds the members of one group, because each holds its metadata in memory. It includes clients that were given a member
	// id and have not joined with it yet. The default is 5,000.
	MaxMembers int
	// MaxGroups bounds the groups, because a group costs memory and any client may create one. The default is 100,000.
	MaxGroups int
	// MaxMetadata bounds the text that a client stores with an offset. The default is 4,096 characters.
	MaxMetadata int
}

func (o Options) withDefaults() Options {
	if o.MinSession == 0 {
		o.MinSession = 6 * time.Second
	}
	if o.MaxSession == 0 {
		o.MaxSession = 30 * time.Minute
	}
	if o.ConsumerSession == 0 {
		o.ConsumerSession = 45 * time.Second
	}
	if o.ConsumerHeartbeat == 0 {
		o.ConsumerHeartbeat = 5 * time.Second
	}
	if o.MaxMembers == 0 {
		o.MaxMembers = 5000
	}
	if o.MaxGroups == 0 {
		o.MaxGroups = 100_000
	}
	if o.MaxMetadata == 0 {
		o.MaxMetadata = 4096
	}
	return o
}

// Machine is the state of all groups of a coordinator. It is not safe for concurrent use.
type Machine struct {
	options Options
	groups  map[string]*group
	now     time.Time
	effects []Effect
	// topics are all topics by name. topicNames are the sorted names of those that a regex may match.
	topics     map[string]Topic
	topicNames []string
	// may reports whether a viewer may see a topic. If it is nil, all may.
	may    func(Viewer, string) bool
	saving saving
}

// New makes a machine with no groups.
func New(o Options) *Machine {
	return &Machine{options: o.withDefaults(), groups: map[string]*group{}, topics: map[string]Topic{},
		saving: saving{maphash.MakeSeed(), map[string]map[string]uint64{}, map[string]map[string]bool{}}}
}

// SetInitialRebalanceDelay changes the option of that name.
func (m *Machine) SetInitialRebalanceDelay(d time.Duration) { m.options.InitialRebalanceDelay = d }

// State is the state of a group by Kafka's names.
type State string

// The states of a group. Dead is what Describe says of a group that does not exist.
const (
	Empty               State = "Empty"
	PreparingRebalance  State = "PreparingRebalance"
	CompletingRebalance State = "CompletingRebalance"
	Stable              State = "Stable"
	// Reconciling is the state of a consumer group in which some member has not reached its target assignment.
	Reconciling State = "Reconciling"
	Dead        State = "Dead"
)

// group is the state of one group of any type. members and the fields about rebalances are for the classic protocol.
type group struct {
	name         string
	state        State
	generation   int32
	protocolType string
	protocol     string
	leader       string
	// members are in the order of joining. When the leader leaves, the first of them becomes the leader.
	members []*member
	// pending are the member ids that were issued but not yet used in a join (KIP-394), with their times of expiry.
	pending map[string]time.Time
	// due is when a PreparingRebalance or CompletingRebalance stops waiting for the missing members.
	due time.Time
	// settle is the end of the initial rebalance delay, until which the rebalance waits although all known members have joined.
	settle  time.Time
	offsets map[offsetKey]stored
	// emptied is when the group lost its last member, or else when this machine first learned of the group.
	emptied time.Time
	// consumers has the members of a consumer group (KIP-848) or a share group (KIP-932), and is nil for a classic group. A group has
	// members of only one protocol at a time.
	consumers *consumers
	// kept retains a share group even without members, because it has delivery state in some partition: see Keep.
	kept bool
}

// Type is the protocol of a group's members, by Kafka's names.
type Type string

// The types of a group. A group without members keeps its last type, but is classic after a restart.
const (
	Classic  Type = "classic"
	Consumer Type = "consumer"
	Share    Type = "share"
)

func (g *group) kind() Type {
	switch {
	case g.consumers == nil:
		return Classic
	case g.consumers.share:
		return Share
	}
	return Consumer
}

func (g *group) status() State {
	if g.consumers != nil {
		return g.consumers.state(g.generation)
	}
	return g.state
}

// hasMembers reports whether the group has a member of any protocol.
func (g *group) hasMembers() bool { return len(g.members) > 0 || g.consumers.any() }

// member is a member of a classic group.
type member struct {
	id, instance         string
	clientID, clientHost string
	protocols            []Protocol
	session, rebalance   time.Duration
	expires              time.Time
	assignment           []byte
	joining, syncing     Token // the waiting Join or Sync, valid if the flag below is set
	isJoining, isSyncing bool
}

func (g *group) member(id string) *member {
	for _, m := range g.members {
		if m.id == id {
			return m
		}
	}
	return nil
}

func (g *group) instance(instance string) *member {
	if instance == "" {
		return nil
	}
	for _, m := range g.members {
		if m.instance == instance {
			return m
		}
	}
	return nil
}

// find returns the member with an id and an optional instance id, or an error code. g may be nil.
func (g *group) find(id, instance string) (*member, Code) {
	if g == nil {
		return nil, unknownMember
	}
	if instance != "" {
		m := g.instance(instance)
		if m == nil {
			return nil, unknownMember
		}
		if m.id != id {
			return nil, fencedInstance
		}
		return m, 0
	}
	if m := g.member(id); m != nil {
		return m, 0
	}
	return nil, unknownMember
}

func (m *member) metadata(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

func (m *member) supports(protocol string) bool {
	return slices.ContainsFunc(m.protocols, func(p Protocol) bool { return p.Name == protocol })
}

// touch restarts a member's session timeout.
func (m *Machine) touch(member *member) { member.expires = m.now.Add(member.session) }

// forget removes a group if it has no members, offsets or other state.
func (m *Machine) forget(g *group) {
	if !g.hasMembers() && len(g.pending) == 0 && len(g.offsets) == 0 && !g.kept {
		delete(m.groups, g.name)
	}
}

// Wake returns the earliest time at which a Tick may have something to do, or the zero Time if no timeout is pending.
func (m *Machine) Wake() time.Time {
	var wake time.Time
	for _, g := range m.groups {
		if t := g.wake(); !t.IsZero() && (wake.IsZero() || t.Before(wake)) {
			wake = t
		}
	}
	return wake
}

func (g *group) wake() time.Time {
	var wake time.Time
	at := func(t time.Time) {
		if !t.IsZero() && (wake.IsZero() || t.Before(wake)) {
			wake = t
		}
	}
	if g.state == PreparingRebalance || g.state == CompletingRebalance {
		at(g.due)
		at(g.settle)
	}
	for _, t := range g.pending {
		at(t)
	}
	for _, m := range g.members {
		if !m.isJoining && !m.isSyncing {
			at(m.expires)
		}
	}
	if g.consumers != nil {
		for _, c := range g.consumers.order {
			at(c.wake())
		}
	}
	return wake
}

func (m *Machine) tick() {
	names := make([]string, 0, len(m.groups))
	for name, g := range m.groups {
		if t := g.wake(); !t.IsZero() && !t.After(m.now) {
			names = append(names, name)
		}
	}
	sort.Strings(names)
	for _, name := range names {
		m.expire(m.groups[name])
	}
}

// expire handles the timeouts of one group that have passed.
func (m *Machine) expire(g *group) {
	for id, t := range g.pending {
		if !t.After(m.now) {
			delete(g.pending, id)
		}
	}
	if g.consumers.any() {
		m.expireConsumers(g)
	}
	for _, member := range slices.Clone(g.members) {
		// A member that waits for a reply does not expire, because it cannot send heartbeats on the same connection.
		if !member.isJoining && !member.isSyncing && !member.expires.After(m.now) {
			m.remove(g, member)
		}
	}
	switch {
	case g.state == PreparingRebalance && !g.due.After(m.now):
		m.completeJoin(g)
	case g.state == PreparingRebalance:
		m.tryCompleteJoin(g)
	case g.state == CompletingRebalance && !g.due.After(m.now):
		m.expireSync(g)
	}
	m.forget(g)
}

// Group is Describe's description of a group.
type Group struct {
	Name         string
	Type         Type
	State        State
	ProtocolType string
	Protocol     string
	Members      []Member // of the classic protocol
	// Emptied is the time since which an Empty group has had no members.
	Emptied time.Time
}

// Member is Describe's description of a member.
type Member struct {
	Member, Instance     string
	ClientID, ClientHost string
	Metadata, Assignment []byte
}

// ConsumerGroup describes a group of the consumer protocol, or of a share group.
type ConsumerGroup struct {
	Name     string
	Type     Type
	State    State
	Epoch    int32 // the epoch of the group, and of its target assignment
	Assignor string
	Members  []ConsumerMember
}

// ConsumerMember describes a member for DescribeConsumers. Topics are the topics subscribed by name. Subscribed are those of them that exist,
// and those that Regex matches.
type ConsumerMember struct {
	Member, Instance, Rack string
	ClientID, ClientHost   string
	Epoch                  int32
	Topics, Subscribed     []string
	Regex                  string
	Assigned, Target       []TopicPartition
}

// DescribeConsumers describes one group of the consumer protocol, or share group. It returns false if there is none of that name.
func (m *Machine) DescribeConsumers(name string) (ConsumerGroup, bool) {
	g := m.groups[name]
	if g == nil || g.consumers == nil {
		return ConsumerGroup{}, false
	}
	k := g.consumers
	out := ConsumerGroup{Name: name, Type: g.kind(), State: g.status(), Epoch: g.generation, Assignor: k.assignor()}
	for _, c := range k.order {
		out.Members = append(out.Members, ConsumerMember{Member: c.id, Instance: c.instance, Rack: c.rack, ClientID: c.clientID,
			ClientHost: c.clientHost, Epoch: c.epoch, Topics: c.topics, Subscribed: c.subscribed, Regex: c.regex,
			Assigned: sorted(c.assigned), Target: sorted(c.target)})
	}
	return out, true
}

// Describe describes one group; one that does not exist is Dead.
func (m *Machine) Describe(name string) Group {
	g := m.groups[name]
	if g == nil {
		return Group{Name: name, State: Dead}
	}
	out := Group{Name: name, Type: g.kind(), State: g.status(), ProtocolType: g.protocolType, Emptied: g.emptied}
	if g.state == Stable || g.state == CompletingRebalance {
		out.Protocol = g.protocol
	}
	for _, member := range g.members {
		d := Member{Member: member.id, Instance: member.instance, ClientID: member.clientID, ClientHost: member.clientHost}
		if g.state == Stable {
			d.Metadata, d.Assignment = member.metadata(g.protocol), member.assignment
		}
		out.Members = append(out.Members, d)
	}
	return out
}

// List returns all groups, by name, without their members.
func (m *Machine) List() []Group {
	out := make([]Group, 0, len(m.groups))
	for name, g := range m.groups {
		out = append(out, Group{Name: name, Type: g.kind(), State: g.status(), ProtocolType: g.protocolType})
	}
	sort.Slice(out, func(i, j int) bool { return out[i].Name < out[j].Name })
	return out
}
