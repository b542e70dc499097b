package group

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Token names the request that a Reply answers; the driver chooses it.
type Token uint64

// Code is a Kafka error code; 0 is none.
type Code int16

// The codes that the group protocol answers.
var (
	illegalGeneration    = Code(kerr.IllegalGeneration.Code)
	inconsistentProtocol = Code(kerr.InconsistentGroupProtocol.Code)
	invalidGroupID       = Code(kerr.InvalidGroupID.Code)
	unknownMember        = Code(kerr.UnknownMemberID.Code)
	invalidSession       = Code(kerr.InvalidSessionTimeout.Code)
	rebalanceInProgress  = Code(kerr.RebalanceInProgress.Code)
	memberIDRequired     = Code(kerr.MemberIDRequired.Code)
	groupFull            = Code(kerr.GroupMaxSizeReached.Code)
	fencedInstance       = Code(kerr.FencedInstanceID.Code)
	metadataTooLarge     = Code(kerr.OffsetMetadataTooLarge.Code)
	groupIDNotFound      = Code(kerr.GroupIDNotFound.Code)
	fencedEpoch          = Code(kerr.FencedMemberEpoch.Code)
	staleEpoch           = Code(kerr.StaleMemberEpoch.Code)
	unreleasedInstance   = Code(kerr.UnreleasedInstanceID.Code)
	unsupportedAssignor  = Code(kerr.UnsupportedAssignor.Code)
	unsupportedVersion   = Code(kerr.UnsupportedVersion.Code)
	invalidRegex         = Code(kerr.InvalidRegularExpression.Code)
)

// Input is one of Join, Sync, Heartbeat, Leave, ConsumerHeartbeat, Commit, Stored, Topics, Tick.
type Input interface{ input() }

// Effect is one of Reply, Store.
type Effect interface{ effect() }

// Join asks for membership in the next generation of a group (JoinGroup). Its reply is a JoinReply.
type Join struct {
	Token        Token
	Group        string
	Member       string // empty for a new member
	Instance     string // empty for a dynamic member (KIP-345)
	ClientID     string
	ClientHost   string
	ProtocolType string
	// Protocols are the assignment strategies that the member supports, in order of preference.
	Protocols        []Protocol
	SessionTimeout   time.Duration
	RebalanceTimeout time.Duration
	// NewMember is the id to use if the sender is a new member. The driver generates it, and never uses it twice.
	NewMember string
	// MemberIDRequired makes a new dynamic member join a second time, with the id that the first reply has given it (KIP-394).
	MemberIDRequired bool
}

// Protocol is an assignment strategy that a member supports, with its metadata for the leader. Subscription is the part of the metadata whose
// change requires a new assignment. The rest describes what the member owns, and differs after each restart.
type Protocol struct {
	Name         string
	Metadata     []byte
	Subscription string
}

// JoinReply answers a Join when the generation is complete.
type JoinReply struct {
	Code         Code
	Generation   int32
	ProtocolType string
	Protocol     string
	Leader       string
	Member       string
	// Members is filled only for the leader, which computes the assignment.
	Members []JoinMember
	// SkipAssignment tells a leader that the assignment remains valid (KIP-814).
	SkipAssignment bool
}

// JoinMember is one member as the leader sees it.
type JoinMember struct {
	Member, Instance string
	Metadata         []byte
}

// Sync asks for the member's assignment (SyncGroup). The leader's Sync also carries the assignments of all members. Its reply is a
// SyncReply.
type Sync struct {
	Token        Token
	Group        string
	Generation   int32
	Member       string
	Instance     string
	ProtocolType string // checked against the group's unless it is empty
	Protocol     string // likewise
	Assignments  map[string][]byte
}

// SyncReply answers a Sync.
type SyncReply struct {
	Code         Code
	ProtocolType string
	Protocol     string
	Assignment   []byte
}

// Heartbeat keeps the session of a classic group's member alive. Its reply is a CodeReply.
type Heartbeat struct {
	Token      Token
	Group      string
	Generation int32
	Member     string
	Instance   string
}

// Leave ends memberships. Its reply is a LeaveReply.
type Leave struct {
	Token   Token
	Group   string
	Members []LeaveMember
}

// LeaveMember identifies a member that leaves. An administrator removes a static member by Instance alone, with Member empty.
type LeaveMember struct{ Member, Instance string }

// LeaveReply answers a Leave: one code per member, in order, or one for all.
type LeaveReply struct {
	Code    Code
	Members []Code
}

// Commit asks to store offsets. It produces a Store effect, and the CommitReply follows after Stored. If all offsets are refused, the
// CommitReply comes at once.
type Commit struct {
	Token      Token
	Group      string
	Generation int32 // or the member epoch; negative for a consumer that is not a member
	Member     string
	Instance   string
	// NoEpochs is set when the request's version predates the consumer protocol. Such a commit from a consumer group's member is refused.
	NoEpochs bool
	Offsets  []Offset
}

// CommitReply answers a Commit: a code per offset, in the order of the Commit.
type CommitReply struct{ Codes []Code }

// Stored reports that the records of a Store are durable. If Code is not 0, they are not, and all their offsets get that code.
type Stored struct {
	Store Store
	Code  Code
	// At is the log offset of the first record. It orders commits, so that an older commit never replaces a newer one.
	At int64
}

// Tick advances the time, and handles the timeouts that have passed.
type Tick struct{}

// Reply answers the request that came with Token: a JoinReply, SyncReply, CodeReply, LeaveReply, ConsumerReply or CommitReply.
type Reply struct {
	To     Token
	Answer any
}

// CodeReply is an answer that is a code alone.
type CodeReply struct{ Code Code }

// Store asks the driver to make the offsets durable, and then to step the Machine with Stored. The driver must write the Stores of one
// Machine in the order in which they were produced.
type Store struct {
	Token   Token
	Group   string
	Offsets []Offset // those that may be stored
	codes   []Code   // of all offsets of the commit
	index   []int    // for each of Offsets, its index in codes
}

func (Join) input()      {}
func (Sync) input()      {}
func (Heartbeat) input() {}
func (Leave) input()     {}
func (Commit) input()    {}
func (Stored) input()    {}
func (Tick) input()      {}
func (Reply) effect()    {}
func (Store) effect()    {}

// Step applies one input, and returns its effects in order. now must never decrease from one call to the next.
func (m *Machine) Step(now time.Time, in Input) []Effect {
	m.now = now
	m.effects = nil
	switch in := in.(type) {
	case Join:
		m.join(in)
	case Sync:
		m.sync(in)
	case Heartbeat:
		m.reply(in.Token, CodeReply{m.heartbeat(in)})
	case Leave:
		m.leave(in)
	case ConsumerHeartbeat:
		m.consume(in)
	case Topics:
		m.setTopics(in)
	case Commit:
		m.commit(in)
	case Stored:
		m.stored(in)
	case Tick:
		m.tick()
	}
	return m.effects
}

func (m *Machine) reply(to Token, answer any) { m.effects = append(m.effects, Reply{to, answer}) }
