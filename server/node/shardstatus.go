package node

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
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/views"
)

const (
	// reportMethod answers with a shardReport.
	reportMethod = "node.Report"
	// reportEvery is how often a node asks each member, and silentAfter how long an answer counts.
	reportEvery = 500 * time.Millisecond
	silentAfter = 2 * time.Second
	// awaitEvery replaces reportEvery for a member that does not serve.
	awaitEvery = 100 * time.Millisecond
)

// shardSet is what the members of a sharded cluster and restored shards share: they exchange reports, and answer queries together.
type shardSet struct {
	*peerSet
	reports reports
	// roster lists the members, and leaves out how far they are. A restored shard that has not answered yet has the zero Shard.
	roster func() []log.ShardMember
	// checkReport fails for the report of a node that does not belong at a member's address.
	checkReport func(log.ShardMember, *shardReport) error
}

func newShardSet(n *Node, roster func() []log.ShardMember, checkReport func(log.ShardMember, *shardReport) error) *shardSet {
	return &shardSet{peerSet: &peerSet{Node: n}, roster: roster, checkReport: checkReport}
}

// openShards makes the node a coordinator and a worker of distributed queries. Both outlast its terms.
func (s *shardSet) openShards() {
	s.Versions.Keep = dist.KeepCuts
	s.shards = dist.Open(dist.Options{Database: fmt.Sprint(s.dir.meta.origin), Shard: s.config.Shard, Peers: s.peers,
		Members: s.shardMembers, Versions: s.Versions, Catalog: s.Catalog, UsedElsewhere: s.reports.usedViews,
		Lag: func(view delta.RelationID) time.Duration { return s.Runner.Lag(view) },
		Work: func(ctx context.Context, v dist.Version, task *dist.Task) (dist.Rows, error) {
			return s.term().database.Work(ctx, v, task)
		}})
	s.onClose(s.shards.Close)
}

// serveMembers answers and asks the other members until the groups stop.
func (s *shardSet) serveMembers(ground, stores *group) {
	s.servePeers(ground)
	stores.run("members", s.watchMembers)
}

func memberID(address string) uint64 { return uint64(max(crc32.ChecksumIEEE([]byte(address)), 1)) }

func (s *shardSet) shardSelf() log.Member {
	self := s.self()
	self.ID = memberID(self.Addresses.Cluster)
	return self
}

// shardReport is what a member of a sharded cluster says of itself.
type shardReport struct {
	raft.Report
	Shard   log.Shard    `json:"shard"`
	Split   log.Split    `json:"split,omitzero"`
	Serving bool         `json:"serving"`
	Streams streamReport `json:"streams"`
	// Used is dist.Cluster.UsedHere.
	Used []delta.RelationID `json:"used,omitempty"`
	// Member, ClusterID and End are for restored shards, which have no consumer group.
	Member    log.Member   `json:"member"`
	ClusterID string       `json:"cluster_id"`
	End       log.Position `json:"end"`
}

// heard is a member's last report, and why the last call has failed.
type heard struct {
	shardReport
	at     time.Time
	fault  error
	asking bool
}

// reports has what the members have said, by id.
type reports struct {
	lag lagMeter
	mu  struct {
		sync.Mutex
		heard map[uint64]heard
	}
}

func (s *shardSet) ownReport(ctx context.Context) shardReport {
	r := shardReport{Shard: s.config.Shard, Split: s.dir.meta.Split, Member: s.shardSelf(), ClusterID: s.dir.meta.ClusterID, End: s.Log.End(),
		Report: raft.Report{Age: s.replica.Age(), Notes: s.memberNotes()}, Streams: s.reportStreams(), Used: s.shards.UsedHere()}
	if log.Recovering(s.recovered) != nil {
		return r
	}
	if held, err := s.Versions.AcquireFor(ctx, views.Need{}); err == nil {
		r.Position = held.Value.At
		_ = held.Release()
	}
	r.Lag = s.reports.lag.measure(time.Now(), s.Log.End(), r.Position)
	r.Serving = log.Recovering(s.ready) == nil && s.replica.MayLogIn() == nil && r.Lag <= s.replica.maxAge
	r.Serving = r.Serving && (s.traits.frozen || !s.awaitsPublications(s.dir.meta.Split))
	return r
}

// watchMembers asks all members for their reports until ctx ends.
func (s *shardSet) watchMembers(ctx context.Context) error {
	s.peers.Handle(reportMethod, func(ctx context.Context, _ []byte) ([]byte, error) { return json.Marshal(s.ownReport(ctx)) })
	var asking sync.WaitGroup
	defer asking.Wait()
	for r := &s.reports; ctx.Err() == nil; clock.Sleep(ctx, awaitEvery) {
		members := s.roster()
		r.mu.Lock()
		known := map[uint64]heard{}
		for _, m := range members {
			h := r.mu.heard[m.ID]
			if !h.asking && (h.fault != nil || !h.Serving || time.Since(h.at) >= reportEvery) {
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

func (s *shardSet) askMember(ctx context.Context, m log.ShardMember) {
	ctx, cancel := context.WithTimeout(ctx, silentAfter)
	defer cancel()
	var report shardReport
	var err error
	if m.Self {
		report = s.ownReport(ctx)
	} else if err = s.call(ctx, m.Member, reportMethod, nil, &report); err == nil {
		err = s.checkReport(m, &report)
	}
	r := &s.reports
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.mu.heard[m.ID]
	h.asking, h.fault = false, err
	if err == nil {
		h.shardReport, h.at = report, time.Now()
	}
	r.mu.heard[m.ID] = h
}

func (r *reports) of(id uint64) heard {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.heard[id]
}

// usedViews returns the views that any member has reported as used.
func (r *reports) usedViews() (used []delta.RelationID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range r.mu.heard {
		used = append(used, h.Used...)
	}
	return used
}

// shardMembers lists the members of a sharded cluster by shard, this node among them. It asks nobody.
func (s *shardSet) shardMembers() []log.ShardMember {
	members := s.roster()
	for i := range members {
		m, h := &members[i], s.reports.of(members[i].ID)
		m.Reachable = m.Self || h.fault == nil && time.Since(h.at) < silentAfter+reportEvery
		m.Serving, m.Applied, m.Damaged = m.Reachable && h.Serving, h.Position, len(h.Streams.Lost) > 0
	}
	return members
}
