package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/sql/session"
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

// shardReport is what a member of a sharded cluster says of itself.
type shardReport struct {
	raft.Report
	Shard   log.Shard `json:"shard"`
	Serving bool      `json:"serving"`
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

func (n *Node) ownReport(ctx context.Context) shardReport {
	r := shardReport{Shard: n.config.Shard, Member: n.shardSelf(), ClusterID: n.dir.meta.ClusterID, End: n.Log.End(),
		Report: raft.Report{Age: n.replica.Age(), Notes: n.memberNotes()}}
	if log.Recovering(n.recovered) != nil {
		return r
	}
	if held, err := n.Versions.Acquire(ctx, log.Position{}); err == nil {
		r.Position = held.Value.At
		_ = held.Release()
	}
	r.Lag = n.reports.lag.measure(time.Now(), n.Log.End(), r.Position)
	r.Serving = log.Recovering(n.ready) == nil && n.replica.MayLogIn() == nil && r.Lag <= n.replica.maxAge
	return r
}

// watchMembers asks all members for their reports until ctx ends.
func (n *Node) watchMembers(ctx context.Context) error {
	n.peers.Handle(reportMethod, func(ctx context.Context, _ []byte) ([]byte, error) { return json.Marshal(n.ownReport(ctx)) })
	var asking sync.WaitGroup
	defer asking.Wait()
	for r := &n.reports; ctx.Err() == nil; clock.Sleep(ctx, awaitEvery) {
		members := n.roster()
		r.mu.Lock()
		known := map[uint64]heard{}
		for _, m := range members {
			h := r.mu.heard[m.ID]
			if !h.asking && (h.fault != nil || !h.Serving || time.Since(h.at) >= reportEvery) {
				h.asking = true
				asking.Go(func() { n.askMember(ctx, m) })
			}
			known[m.ID] = h
		}
		r.mu.heard = known
		r.mu.Unlock()
	}
	return nil
}

func (n *Node) askMember(ctx context.Context, m log.ShardMember) {
	ctx, cancel := context.WithTimeout(ctx, silentAfter)
	defer cancel()
	var report shardReport
	var err error
	if m.Self {
		report = n.ownReport(ctx)
	} else if err = n.call(ctx, m.Member, reportMethod, nil, &report); err == nil && n.config.restoredSet() {
		err = n.sameRestore(&report)
	} else if err == nil && report.Shard != m.Shard {
		err = errs.New(errs.Unavailable, "the node at its address holds shard %v", report.Shard)
	}
	r := &n.reports
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.mu.heard[m.ID]
	if h.asking, h.fault = false, err; err == nil {
		h.shardReport, h.at = report, time.Now()
	}
	r.mu.heard[m.ID] = h
}

func (r *reports) of(id uint64) heard {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.heard[id]
}

// roster lists the members, and leaves out how far they are. A restored shard that has not answered yet has the zero Shard.
func (n *Node) roster() []log.ShardMember {
	if m := n.member(); m != nil {
		return m.Shards()
	}
	return frozenLog{n.Log, n}.roster()
}

// shardMembers lists the members of a sharded cluster by shard, this node among them. Outside one it returns nil. It asks nobody.
func (n *Node) shardMembers() []log.ShardMember {
	if !n.config.sharded() {
		return nil
	}
	members := n.roster()
	for i := range members {
		m, h := &members[i], n.reports.of(members[i].ID)
		m.Reachable = m.Self || h.fault == nil && time.Since(h.at) < silentAfter+reportEvery
		m.Serving, m.Applied = m.Reachable && h.Serving, h.Position
	}
	return members
}

// shardOperator implements httpapi.Cluster for a sharded cluster.
type shardOperator struct{ n *Node }

// Status: see httpapi.Cluster.
func (o shardOperator) Status(context.Context) (httpapi.ClusterStatus, error) {
	out, group := httpapi.ClusterStatus{Warnings: []httpapi.Alarm{}}, o.n.member()
	if group != nil {
		term, writer := group.Writer()
		out.Term, out.Leader = term, writer.ID
	}
	for _, m := range o.n.shardMembers() {
		h := o.n.reports.of(m.ID)
		member := httpapi.ClusterMember{ID: m.ID, Role: raft.RoleFollower, Reachable: m.Reachable, Addresses: m.Addresses, Version: m.Version, Shard: m.Shard.String(),
			StoppedViews: stoppedViews(raft.MemberStatus{Report: h.Report})}
		if m.Self {
			out.Self = m.ID
		}
		if m.Writer {
			member.Role = raft.RoleLeader
		} else if m.Reachable && !m.Serving {
			member.Role = raft.RoleJoining
		}
		if !h.Position.IsZero() {
			member.Position, member.Lag = h.Position.String(), new(h.Lag.Round(time.Millisecond).Seconds())
		}
		if !h.at.IsZero() && h.Age < session.UnknownAge {
			member.Age = new((h.Age + time.Since(h.at)).Round(time.Millisecond).Seconds())
		}
		out.Members = append(out.Members, member)
	}
	raise := func(severity, message, hint string) {
		out.Warnings = append(out.Warnings, httpapi.Alarm{Severity: severity, Message: message, Hint: hint})
	}
	if out.Leader == 0 && group != nil {
		raise("error", "the cluster has no writer that this member knows, so it accepts no writes", noWriterHint)
	}
	o.warnings(raise)
	return out, nil
}

const noWriterHint = "A member without --follow becomes the writer once it has caught up."

// warnings raises what is wrong with members and shards.
func (o shardOperator) warnings(raise func(severity, message, hint string)) {
	if group := o.n.member(); group != nil {
		if err := group.GroupFault(); err != nil {
			raise("error", err.Error(), Hint(err))
		}
	}
	members := o.n.shardMembers()
	var statuses []raft.MemberStatus
	for _, m := range members {
		h := o.n.reports.of(m.ID)
		s := raft.MemberStatus{Member: m.Member, Reachable: m.Reachable, Report: h.Report}
		statuses = append(statuses, s)
		warn := func(hint, format string, args ...any) {
			raise("warning", fmt.Sprintf("member %d at %s ", m.ID, m.Addresses.Cluster)+fmt.Sprintf(format, args...), hint)
		}
		switch {
		case !m.Reachable:
			warn(cmp.Or(Hint(h.fault), "A member that has stopped leaves the list within seconds."), "is not reachable: %v", cmp.Or(h.fault, errors.New("it does not answer")))
		case h.Lag > warnLag:
			warn("", "is %s behind", h.Lag.Round(time.Second))
		}
		if names := stoppedViews(s); names != nil {
			warn("Its /v1/health has the reasons.", "has stopped the views %q", names)
		}
	}
	missing, complete := missingShards(members)
	for _, shards := range missing {
		severity := "error"
		if complete {
			severity = "warning"
		}
		raise(severity, fmt.Sprintf("no member that has caught up holds shard %v", shards), "Queries of sharded relations need a member for each shard of one set. Start one with that --shard.")
	}
	for _, d := range differences(statuses) {
		raise("warning", d, "Make them equal and restart one member at a time. Until then a failover changes the cluster's behavior.")
	}
}

// shardAlarms names the sharded streams whose topics have got more partitions.
func (n *Node) shardAlarms(v httpapi.Viewer, raise func(severity, message, hint string)) {
	for _, rel := range n.Catalog.Current().Relations() {
		if _, sharded := rel.ShardKey(); sharded && !rel.PlacedByKey() && v.Sees(rel) {
			raise("warning", fmt.Sprintf("sharded stream %q was declared with %d partitions, and its topic has %d: rows with one key may be in several shards", rel.Name, rel.ShardPartitions(), rel.Partitions),
				"No row is lost, but every query now asks all shards. To end that, copy the rows into a new stream.")
		}
	}
}

// shardList prints some shards of one set.
type shardList []log.Shard

func (l shardList) String() string {
	const most = 8
	text := ""
	for i, s := range l[:min(len(l), most)] {
		if i > 0 {
			text += ", "
		}
		text += s.String()
	}
	if len(l) > most {
		text += fmt.Sprintf(" and %d more", len(l)-most)
	}
	return text
}

// missingShards returns the shards that nobody serves of each set that has a member, and whether one set lacks none.
func missingShards(members []log.ShardMember) (missing []shardList, complete bool) {
	var counts []int32
	served := map[log.Shard]bool{}
	for _, m := range members {
		counts, served[m.Shard] = append(counts, m.Shard.Count), served[m.Shard] || m.Serving
	}
	for _, count := range slices.DeleteFunc(slices.Compact(counts), func(count int32) bool { return count == 0 }) {
		var lacking shardList
		for i := range count {
			if s := log.ShardOf(i, count); !served[s] {
				lacking = append(lacking, s)
			}
		}
		if complete = complete || lacking == nil; lacking != nil {
			missing = append(missing, lacking)
		}
	}
	return missing, complete
}

// Transfer: see httpapi.Cluster.
func (shardOperator) Transfer(context.Context, uint64) error {
	return errs.New(errs.Unsupported, "cluster transfer is not supported in a sharded cluster").WithHint("Stop the writer: another member takes over at once.")
}

// Remove: see httpapi.Cluster.
func (shardOperator) Remove(context.Context, uint64) error {
	return errs.New(errs.Unsupported, "cluster remove is not supported in a sharded cluster").WithHint("A member leaves the cluster when it stops.")
}

// Check compares the replicas of each shard, and all members in the relations that are not sharded.
func (o shardOperator) Check(ctx context.Context) (httpapi.ClusterCheck, error) {
	if o.n.config.restoredSet() {
		return httpapi.ClusterCheck{}, errs.New(errs.Unsupported, "cluster check is not supported on restored shards").WithHint("Use `miracledb backup verify`.")
	}
	at, err := o.n.checkCut(ctx, noWriterHint)
	if err != nil {
		return httpapi.ClusterCheck{}, err
	}
	members := o.n.shardMembers()
	results := o.n.gatherDigests(ctx, at, o.n.member().Members())
	for i := range results {
		if j := slices.IndexFunc(members, func(m log.ShardMember) bool { return m.ID == results[i].id }); j >= 0 {
			results[i].shard = members[j].Shard
		}
	}
	snap := o.n.Catalog.Current()
	return compareShards(at, results, func(id delta.RelationID) bool {
		rel, ok := snap.ByID(id)
		return !ok || snap.Sharded(rel)
	}), ctx.Err()
}
