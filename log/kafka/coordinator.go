package kafka

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"sync"
	"time"

	sqlstate "github.com/jeroenrinzema/psql-wire/codes"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/group"
	"github.com/miracledb/miracledb/log/record"
)

// tickInterval is the interval of the ticks that drive timeouts while any group waits for one.
const tickInterval = 100 * time.Millisecond

// survivesDisconnect are the API keys whose requests are completed even if the client disconnects. Once the log has a change of a group's offsets,
// the state machine must apply it too. Otherwise the group would have different offsets now than after a restart.
var survivesDisconnect = map[int16]bool{offsetCommitKey: true, endTxnKey: true, deleteGroupsKey: true, offsetDeleteKey: true}

// coordinator is the group coordinator. It drives the state machine group.Machine, which does no I/O: it feeds the machine requests and the
// time, delivers its replies, and makes committed offsets and the membership durable.
//
// Every step of the machine runs under mu. A request registers a token with a channel in mu.waiting, steps the machine, and waits on that
// channel, because the reply may come from a later step, as for JoinGroup. Records are submitted to the log under the same lock as their
// step, so the log has them in the order of the steps. The wait for durability happens outside the lock.
type coordinator struct {
	log     log.Log
	catalog Catalog
	options *Options
	// timeline identifies the log's last restore from a backup. It is saved with the members, so that a restored copy can discard them.
	timeline []byte
	clock    clock.Clock
	// retention is how long unused offsets are kept.
	retention time.Duration
	// report receives the errors of expiring offsets.
	report func(error)
	// wake tells run that the machine may have a new timeout pending.
	wake chan struct{}
	// changed signals that the catalog has changed, so the machine's list of topics may be stale.
	changed chan struct{}
	// aclSnapshot returns the current ACLs, which decide the topics that a member may see.
	aclSnapshot func() aclSnapshot
	// stopping is closed when the server stops. Requests then no longer wait for other members.
	stopping <-chan struct{}

	mu struct {
		sync.Mutex
		machine     *group.Machine
		waiting     map[group.Token]chan any
		last        group.Token
		topics      map[string]log.Topic // the topics as last passed to the machine
		aclSnapshot aclSnapshot          // the rights as last passed to the machine
		committing  map[string]int       // by group: the number of committing transactions that have offsets of it
		// saving is the ticket of the newest append of membership records. After the log has refused such an append, none is tried before
		// saveAfter.
		saving    *log.Ticket
		saveAfter time.Time
	}
}

// openCoordinator replays the committed offsets and the members.
func openCoordinator(ctx context.Context, o Options, aclSnapshot func() aclSnapshot, stopping <-chan struct{}) (*coordinator, error) {
	c := &coordinator{log: o.Log, catalog: o.Catalog, options: &o, clock: o.Clock, retention: o.OffsetsRetention, report: o.Report,
		wake: make(chan struct{}, 1), changed: make(chan struct{}, 1), aclSnapshot: aclSnapshot, stopping: stopping}
	c.mu.machine = group.New(o.Group)
	c.mu.waiting, c.mu.committing = map[group.Token]chan any{}, map[string]int{}
	c.mu.machine.Step(c.clock.Now(), group.Tick{}) // sessions, and the time for which a group has been empty, count from now
	if !o.leads() {
		return c, nil // a follower has no groups
	}
	if err := replay(ctx, c.log, log.OffsetsTopic, func(r record.Record) error { c.load(r); return nil }); err != nil {
		return nil, err
	}
	c.timeline = timeline(c.log)
	c.wake <- struct{}{} // restored members expire unless they come back
	return c, c.restoreMembers(ctx)
}

// run ticks the machine while any group has a timeout pending, and expires offsets periodically, until ctx ends.
func (c *coordinator) run(ctx context.Context) {
	cancel := c.log.Notify([]log.Partition{{Topic: log.CatalogTopicID}}, c.changed)
	defer cancel()
	select {
	case c.changed <- struct{}{}: // The catalog may have changed before the Notify.
	default:
	}
	check := time.NewTicker(offsetsCheckInterval)
	defer check.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-check.C:
			c.expire(ctx)
			continue
		case <-c.wake:
		}
		ticker := time.NewTicker(tickInterval)
		for c.hasPendingTimeout() && ctx.Err() == nil {
			select {
			case <-ctx.Done():
			case <-ticker.C:
				c.tick()
				_ = c.saveMembers(ctx) // it fails only when this coordinator ends
			case <-check.C:
				c.expire(ctx)
			}
		}
		ticker.Stop()
	}
}

// refreshTopics updates the machine's list of topics if the catalog or the ACLs have changed, or if its entry for one of the named topics is
// stale. Members learn of changes only through heartbeats, so it is enough to call this before each heartbeat.
func (c *coordinator) refreshTopics(named []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	may := c.aclSnapshot()
	stale := c.mu.topics == nil || !may.same(c.mu.aclSnapshot)
	select {
	case <-c.changed:
		stale = true
	default:
	}
	for _, name := range named {
		topic, ok := c.log.Topic(name)
		known, had := c.mu.topics[name]
		stale = stale || ok != had || topic.ID != known.ID || topic.Partitions != known.Partitions
	}
	if !stale {
		return
	}
	all := c.log.Topics()
	c.mu.topics, c.mu.aclSnapshot = make(map[string]log.Topic, len(all)), may
	in := group.Topics{All: make([]group.Topic, 0, len(all)), May: may.mayDescribe}
	for _, t := range all {
		c.mu.topics[t.Name] = t
		in.All = append(in.All, group.Topic{Name: t.Name, ID: t.ID, Partitions: t.Partitions, Internal: t.Internal})
	}
	c.deliver(c.mu.machine.Step(c.clock.Now(), in))
}

func (c *coordinator) hasPendingTimeout() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.mu.machine.Wake().IsZero()
}

func (c *coordinator) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deliver(c.mu.machine.Step(c.clock.Now(), group.Tick{}))
}

// deliver sends the replies among a step's effects to the waiting requests. It returns the Store effect, if there is one. Only the step of
// a Commit has a Store, and it is for that commit. The caller holds mu.
func (c *coordinator) deliver(effects []group.Effect) (store group.Store, ok bool) {
	for _, e := range effects {
		switch e := e.(type) {
		case group.Reply:
			if to := c.mu.waiting[e.To]; to != nil {
				to <- e.Answer // The channel is buffered, so this does not block.
				delete(c.mu.waiting, e.To)
			}
		case group.Store:
			store, ok = e, true
		}
	}
	return store, ok
}

// stepAndWait steps the machine with the input that is built for a new token. It waits for the reply, and then until the membership that the reply
// reflects is durable, or the log has refused to save it. It returns false if ctx ends, the server stops or the leadership ends first.
func (c *coordinator) stepAndWait(ctx context.Context, input func(group.Token) group.Input) (any, bool) {
	reply, ok := c.awaitReply(ctx, input)
	return reply, ok && c.saveMembers(ctx) == nil
}

// setRebalanceDelay sets how long the first member of a classic group waits for others.
func (c *coordinator) setRebalanceDelay(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.machine.SetInitialRebalanceDelay(d)
}

func (c *coordinator) awaitReply(ctx context.Context, input func(group.Token) group.Input) (any, bool) {
	token, reply := c.begin(input)
	select {
	case c.wake <- struct{}{}:
	default:
	}
	select {
	case a := <-reply:
		return a, true
	case <-ctx.Done():
	case <-c.stopping:
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case a := <-reply: // the reply has arrived in the meantime
		return a, true
	default:
	}
	delete(c.mu.waiting, token)
	return nil, false
}

func (c *coordinator) begin(input func(group.Token) group.Input) (group.Token, chan any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	token, reply := c.registerWaiter()
	c.deliver(c.mu.machine.Step(c.clock.Now(), input(token)))
	return token, reply
}

// registerWaiter makes a token and the channel of its reply. The caller holds mu.
func (c *coordinator) registerWaiter() (group.Token, chan any) {
	c.mu.last++
	reply := make(chan any, 1)
	c.mu.waiting[c.mu.last] = reply
	return c.mu.last, reply
}

// commit steps the machine with a Commit, makes its offsets durable, and returns an error code for each offset.
func (c *coordinator) commit(ctx context.Context, in group.Commit) []group.Code {
	topic, err := internalTopic(ctx, c.log, c.catalog, log.OffsetsTopic)
	if err != nil {
		return repeatCode(len(in.Offsets), commitCode(err))
	}
	reply, store, ticket, err := c.submit(ctx, topic, in)
	if ticket == nil && err == nil {
		return (<-reply).(group.CommitReply).Codes // The machine has nothing to store, and has replied already.
	}
	if err == nil {
		err = ticket.Wait(ctx)
	}
	done := group.Stored{Store: store}
	if err != nil {
		done.Code = commitCode(err)
	} else {
		done.At = ticket.Offsets[0]
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deliver(c.mu.machine.Step(c.clock.Now(), done))
	return (<-reply).(group.CommitReply).Codes
}

// commitCode is the code of a commit that could not be stored. Its answer has no message, so only the code can name a full disk.
func commitCode(err error) group.Code {
	if e, ok := errors.AsType[*errs.Error](err); ok && e.State == sqlstate.DiskFull {
		return group.Code(kerr.KafkaStorageError.Code)
	}
	return group.Code(kerr.CoordinatorNotAvailable.Code)
}

// submit steps the machine and hands its records to the log under the same lock: the order of the records is the order of
// the steps.
func (c *coordinator) submit(ctx context.Context, topic log.Topic, in group.Commit) (chan any, group.Store, *log.Ticket, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	token, reply := c.registerWaiter()
	in.Token = token
	store, ok := c.deliver(c.mu.machine.Step(c.clock.Now(), in))
	if !ok {
		return reply, store, nil, nil
	}
	batch, err := offsetBatch(store)
	if err != nil {
		return reply, store, nil, err
	}
	ticket, err := c.log.Submit(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
	return reply, store, ticket, err
}

// deleteOffsets durably deletes the offsets of a group that choose returns. choose runs under mu. A group with nothing left is removed.
func (c *coordinator) deleteOffsets(ctx context.Context, name string, choose func(group.Group, []group.Offset) ([]group.Offset, error)) error {
	topic, err := internalTopic(ctx, c.log, c.catalog, log.OffsetsTopic)
	if err != nil {
		return kerr.CoordinatorNotAvailable
	}
	gone, ticket, err := c.submitTombstones(ctx, topic, name, choose)
	if err != nil || len(gone) == 0 {
		return err
	}
	if err := ticket.Wait(ctx); err != nil {
		return kerr.CoordinatorNotAvailable
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, o := range gone {
		c.mu.machine.Unload(name, o.Topic, o.Partition, ticket.Offsets[0]+int64(i))
	}
	return nil
}

// submitTombstones calls choose and submits the tombstones under one lock, so that a later commit follows them in the log.
func (c *coordinator) submitTombstones(ctx context.Context, topic log.Topic, name string, choose func(group.Group, []group.Offset) ([]group.Offset, error)) ([]group.Offset, *log.Ticket, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.mu.machine.Describe(name)
	if d.State == group.Dead {
		return nil, nil, kerr.GroupIDNotFound
	}
	gone, err := choose(d, c.mu.machine.Offsets(name))
	if err != nil || len(gone) == 0 {
		return nil, nil, err
	}
	batch, err := tombstoneBatch(name, gone, c.clock.Now().UnixMilli())
	if err != nil {
		return nil, nil, err
	}
	ticket, err := c.log.Submit(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}, Reserve: true})
	return gone, ticket, err
}

// internalTopic returns one of the server's compacted internal topics, and creates it on first use.
func internalTopic(ctx context.Context, l log.Log, catalog Catalog, name string) (log.Topic, error) {
	if topic, ok := l.Topic(name); ok {
		return topic, nil
	}
	topic, err := catalog.CreateTopic(ctx, name, 1, map[string]string{"cleanup.policy": "compact", "segment.bytes": "104857600"})
	if errs.Is(err, errs.Exists) {
		if other, ok := l.Topic(name); ok {
			return other, nil
		}
	}
	return topic, err
}

// offsets returns the durable offsets of a group. It omits the offsets of a topic that has since been dropped and created again.
func (c *coordinator) offsets(name string) []group.Offset {
	c.mu.Lock()
	all := c.mu.machine.Offsets(name)
	c.mu.Unlock()
	out := all[:0]
	for _, o := range all {
		if topic, ok := c.log.Topic(o.Topic); !ok || o.TopicID == [16]byte{} || o.TopicID == topic.ID {
			out = append(out, o)
		}
	}
	return out
}

func (c *coordinator) describe(name string) group.Group {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.machine.Describe(name)
}

func (c *coordinator) describeConsumers(name string) (group.ConsumerGroup, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.machine.DescribeConsumers(name)
}

// mayFetch returns the error code with which a member's OffsetFetch is refused, or 0.
func (c *coordinator) mayFetch(want *kmsg.OffsetFetchRequestGroup) int16 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int16(c.mu.machine.MayFetch(want.Group, stringOrEmpty(want.MemberID), want.MemberEpoch))
}

// retainGroup makes the machine retain a share group that has state in some partition, even without members. releaseGroup undoes that.
func (c *coordinator) retainGroup(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.machine.Keep(name)
}

func (c *coordinator) releaseGroup(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.machine.LetGo(name)
}

// isFull reports whether the limit on the number of groups is reached.
func (c *coordinator) isFull() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.machine.Full()
}

func (c *coordinator) list() []group.Group {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.machine.List()
}

// repeatCode returns n copies of a code, one for each offset of a request.
func repeatCode(n int, code group.Code) []group.Code {
	codes := make([]group.Code, n)
	for i := range codes {
		codes[i] = code
	}
	return codes
}

// newMemberID returns a unique id for a new member. It begins with the instance id or the client id, so that people can recognize the
// member.
func newMemberID(clientID, instance string) string {
	name := clientID
	if instance != "" {
		name = instance
	}
	var unique [16]byte
	rand.Read(unique[:])
	return name + "-" + hex.EncodeToString(unique[:])
}
