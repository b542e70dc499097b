package shardset

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/node/losses"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/peerset"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// reportMethod answers with a ShardReport.
	reportMethod = "node.Report"
	// ReportEvery is how often a node asks each member, and SilentAfter how long an answer counts.
	ReportEvery = 500 * time.Millisecond
	SilentAfter = 2 * time.Second
	// AwaitEvery replaces ReportEvery for a member that does not serve.
	AwaitEvery = 100 * time.Millisecond
)

// Options are what a node gives to a Set.
type Options struct {
	mode.Env
	// Shard is the one that this node holds.
	Shard log.Shard
	// Streams reports the rows that this node lacks.
	Streams func() losses.Report
}

// Set is what the members of a sharded cluster and restored shards share: they exchange reports, and answer queries together.
type Set struct {
	*peerset.Set
	o       Options
	log     mode.Log
	replica *replica.Replica
	shards  *dist.Cluster
	// frozen is set for restored shards, whose logs never grow.
	frozen  bool
	reports reports
	// roster lists the members, and leaves out how far they are. A restored shard that has not answered yet has the zero Shard.
	roster func() []log.ShardMember
	// checkReport fails for the report of a node that does not belong at a member's address.
	checkReport func(log.ShardMember, *ShardReport) error
}

// New returns the Set of the members that roster lists. Its owner calls Listen, UseLog, Open and Serve, in this order.
func New(o Options, peers *peerset.Set, roster func() []log.ShardMember, checkReport func(log.ShardMember, *ShardReport) error) *Set {
	return &Set{Set: peers, o: o, roster: roster, checkReport: checkReport}
}

// UseLog takes the log, its files and its Replica from the parts of a mode.
func (s *Set) UseLog(parts mode.Parts) {
	s.log, s.replica = parts.Log, parts.Replica
	s.Set.UseLog(parts.Log, parts.Replica, parts.Files.Verify)
}

// Open makes the node a coordinator and a worker of distributed queries. Both outlast its terms.
func (s *Set) Open() *dist.Cluster {
	s.o.Versions.Keep = dist.KeepCuts
	s.shards = dist.Open(dist.Options{Database: fmt.Sprint(s.o.Dir.Meta.Origin), Shard: s.o.Shard, Peers: s.Peers,
		Members: s.Members, Versions: s.o.Versions, Catalog: s.o.Catalog,
		Lag: func(view delta.RelationID) time.Duration { return s.o.Runner.Lag(view) },
		Work: func(ctx context.Context, v dist.Version, task *dist.Task) (dist.Rows, error) {
			return s.o.Term().Database.Work(ctx, v, task)
		}})
	s.o.OnClose(s.shards.Close)
	return s.shards
}

// Serve answers and asks the other members until the groups stop.
func (s *Set) Serve(ground, stores *tasks.Group) {
	s.Set.Serve(ground)
	stores.Run("members", s.watchMembers)
}

func memberID(address string) uint64 { return uint64(max(crc32.ChecksumIEEE([]byte(address)), 1)) }

// Self describes this node, with its id.
func (s *Set) Self() log.Member {
	self := s.Set.Self()
	self.ID = memberID(self.Addresses.Cluster)
	return self
}

// ShardReport is what a member of a sharded cluster says of itself.
type ShardReport struct {
	raft.Report
	Shard   log.Shard     `json:"shard"`
	Split   log.Split     `json:"split,omitzero"`
	Serving bool          `json:"serving"`
	Streams losses.Report `json:"streams"`
	// Member, ClusterID and End are for restored shards, which have no consumer group.
	Member    log.Member   `json:"member"`
	ClusterID string       `json:"cluster_id"`
	End       log.Position `json:"end"`
}

// heard is what this node knows of a member: its last report, when that arrived, the error of the last call, and whether a call is running.
type heard struct {
	ShardReport
	at     time.Time
	fault  error
	asking bool
}

// reports has what the members have said, by id.
type reports struct {
	lag peerset.LagMeter
	mu  struct {
		sync.Mutex
		heard map[uint64]heard
	}
}

func (s *Set) ownReport(ctx context.Context) ShardReport {
	r := ShardReport{Shard: s.o.Shard, Split: s.o.Dir.Meta.Split, Member: s.Self(), ClusterID: s.o.Dir.Meta.ClusterID, End: s.log.End(),
		Report: raft.Report{Age: s.replica.Age(), Notes: s.Notes()}, Streams: s.o.Streams()}
	if log.Recovering(s.o.Recovered) != nil {
		return r
	}
	s.o.ReportViews(&r.Report)
	if held, err := s.o.Versions.AcquireFor(ctx, views.Need{}); err == nil {
		r.Position = held.Value.At
		_ = held.Release()
	}
	r.Lag = s.reports.lag.Measure(time.Now(), s.log.End(), r.Position)
	r.Serving = log.Recovering(s.o.Ready) == nil && s.replica.MayLogIn() == nil && r.Lag <= s.replica.MaxAge
	r.Serving = r.Serving && (s.frozen || !s.awaitsPublications(s.o.Dir.Meta.Split))
	return r
}

// watchMembers asks all members for their reports until ctx ends.
func (s *Set) watchMembers(ctx context.Context) error {
	s.Peers.Handle(reportMethod, func(ctx context.Context, _ []byte) ([]byte, error) { return json.Marshal(s.ownReport(ctx)) })
	var asking sync.WaitGroup
	defer asking.Wait()
	for r := &s.reports; ctx.Err() == nil; clock.Sleep(ctx, AwaitEvery) {
		members := s.roster()
		r.mu.Lock()
		known := map[uint64]heard{}
		for _, m := range members {
			h := r.mu.heard[m.ID]
			isDue := h.fault != nil || !h.Serving || time.Since(h.at) >= ReportEvery
			if isDue && !h.asking {
				h.asking = true
				asking.Go(func() { s.askMember(ctx, m) })
			}
			known[m.ID] = h
		}
		r.mu.heard = known
		r.mu.Unlock()
	}
	return nil
}

func (s *Set) askMember(ctx context.Context, m log.ShardMember) {
	ctx, cancel := context.WithTimeout(ctx, SilentAfter)
	defer cancel()
	var report ShardReport
	var err error
	if m.Self {
		report = s.ownReport(ctx)
	} else if report, err = s.Ask(ctx, m.Member); err == nil {
		err = s.checkReport(m, &report)
	}
	r := &s.reports
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.mu.heard[m.ID]
	h.asking, h.fault = false, err
	if err == nil {
		h.ShardReport, h.at = report, time.Now()
	}
	r.mu.heard[m.ID] = h
}

// Ask returns the present report of another member.
func (s *Set) Ask(ctx context.Context, m log.Member) (report ShardReport, err error) {
	err = s.Call(ctx, m, reportMethod, nil, &report)
	return report, err
}

// Lag returns the lag that a member has last reported.
func (s *Set) Lag(id uint64) time.Duration { return s.reports.of(id).Lag }

func (r *reports) of(id uint64) heard {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.heard[id]
}

// Members lists the members of a sharded cluster by shard, this node among them. It asks nobody.
func (s *Set) Members() []log.ShardMember {
	members := s.roster()
	for i := range members {
		m, h := &members[i], s.reports.of(members[i].ID)
		m.Reachable = m.Self || h.fault == nil && time.Since(h.at) < SilentAfter+ReportEvery
		m.Serving, m.Applied, m.Damaged = m.Reachable && h.Serving, h.Position, len(h.Streams.Lost) > 0
	}
	return members
}

// Reports implements mode.Parts.Reports.
func (s *Set) Reports() (list []raft.Report) {
	for _, m := range s.Members() {
		if m.Reachable {
			list = append(list, s.reports.of(m.ID).Report)
		}
	}
	return list
}

// awaitsPublications reports whether a publication has yet to send changes of a sharded view from before this shard was split from a larger
// one. Only that parent has those changes.
func (s *Set) awaitsPublications(split log.Split) bool {
	if split.At.IsZero() {
		return false
	}
	snap, first := s.o.Catalog.Current(), log.Position{Epoch: split.Until.Epoch, Sequence: split.Until.Sequence + 1}
	return len(snap.Members(func(m *catalog.Member) bool {
		rel, ok := snap.ByID(m.Relation)
		lacksShardKey := ok && rel.Spread != nil && rel.Spread.Partitions == 0
		return lacksShardKey && m.Since.Less(first) && s.o.Publisher.Awaits(snap, rel.ID, first) != nil
	})) > 0
}
