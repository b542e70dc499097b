package group

import (
	"cmp"
	"encoding/json"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file encodes the membership of groups as Records, so that it survives a restart or a failover. Steps mark the groups and members
// that they may have changed (note). Unsaved encodes those, and returns only the Records whose hash differs from the last saved value, so
// an ordinary heartbeat writes nothing. Restore rebuilds a group from its Records.

// Record is one piece of a group's membership: a member, or with an empty Member the group itself. A nil Value removes it.
// docs/internals/format/groups.md describes the values.
type Record struct {
	Group, Member string
	Value         []byte
}

// savedGroup is the value of a group's own Record.
type savedGroup struct {
	Type         Type    `json:"type"`
	State        State   `json:"state"`
	Generation   int32   `json:"generation"`
	ProtocolType string  `json:"protocol_type"`
	Protocol     string  `json:"protocol,omitempty"`
	Leader       string  `json:"leader,omitempty"`
	Topics       []Topic `json:"topics,omitempty"`
}

// savedMember is the value of a member's Record. Durations are milliseconds.
type savedMember struct {
	Instance   string `json:"instance,omitempty"`
	ClientID   string `json:"client_id"`
	ClientHost string `json:"client_host"`
	Session    int64  `json:"session"`
	Rebalance  int64  `json:"rebalance"`

	// Of the classic protocol.
	Protocols  []savedProtocol `json:"protocols,omitempty"`
	Assignment []byte          `json:"assignment,omitempty"`

	// Of the consumer protocol.
	Rack       string            `json:"rack,omitempty"`
	Viewer     Viewer            `json:"viewer,omitzero"`
	Topics     []string          `json:"topics,omitempty"`
	Regex      string            `json:"regex,omitempty"`
	Assignor   string            `json:"assignor,omitempty"`
	Subscribed []string          `json:"subscribed,omitempty"`
	Since      int32             `json:"since,omitempty"`
	Epoch      int32             `json:"epoch,omitempty"`
	Previous   int32             `json:"previous,omitempty"`
	Waiting    bool              `json:"waiting,omitempty"`
	Target     []savedPartitions `json:"target,omitempty"`
	Assigned   []savedPartitions `json:"assigned,omitempty"`
	Revoking   []savedPartitions `json:"revoking,omitempty"`
}

// savedProtocol is a Protocol for JSON. Subscription may be any bytes, which a JSON string would corrupt.
type savedProtocol struct {
	Name         string `json:"name"`
	Metadata     []byte `json:"metadata"`
	Subscription []byte `json:"subscription"`
}

// savedPartitions are partitions of one topic, each with the epoch in which it was assigned.
type savedPartitions struct {
	Topic  []byte          `json:"topic"`
	Epochs map[int32]int32 `json:"epochs"`
}

// saving tracks which Records of a Machine may need to be saved.
type saving struct {
	seed maphash.Seed
	// hashes has, by group and member, the hash of the value that was last given to the driver. It is 0 if the stored value is unknown.
	hashes map[string]map[string]uint64
	// changed has, by group, the members that may differ from their Records. The empty name stands for the group and all its members.
	changed map[string]map[string]bool
}

// note marks a member of a group as changed, or with "" the group and all its members. Share groups are not saved.
func (m *Machine) note(g *group, member string) {
	if !g.shares() {
		m.saving.note(g.name, member)
	}
}

func (s *saving) note(group, member string) {
	if s.changed[group] == nil {
		s.changed[group] = map[string]bool{}
	}
	s.changed[group][member] = true
}

// hash never returns 0, which stands for an unknown value.
func (s *saving) hash(value []byte) uint64 { return maphash.Bytes(s.seed, value) | 1 }

func (s *saving) remember(r Record, hash uint64) {
	if s.hashes[r.Group] == nil {
		s.hashes[r.Group] = map[string]uint64{}
	}
	s.hashes[r.Group][r.Member] = hash
}

// Changed reports whether Unsaved may return Records.
func (m *Machine) Changed() bool { return len(m.saving.changed) > 0 }

// Unsaved returns the Records that have changed since its last call. The driver must store them atomically, before it sends any reply of
// the steps so far. If it cannot, it calls NotSaved.
func (m *Machine) Unsaved() (records []Record) {
	s := &m.saving
	for _, name := range slices.Sorted(maps.Keys(s.changed)) {
		members := s.changed[name]
		values := m.groups[name].encode(members)
		if members[""] {
			for member := range s.hashes[name] {
				if values[member] == nil {
					records = append(records, Record{name, member, nil})
					delete(s.hashes[name], member)
				}
			}
		}
		for member, value := range values {
			if hash := s.hash(value); s.hashes[name][member] != hash {
				r := Record{name, member, value}
				records = append(records, r)
				s.remember(r, hash)
			}
		}
		if len(s.hashes[name]) == 0 {
			delete(s.hashes, name)
		}
	}
	clear(s.changed)
	return records
}

// NotSaved says that Records may not have been stored. Unsaved returns their groups again.
func (m *Machine) NotSaved(records []Record) {
	for _, r := range records {
		m.saving.remember(r, 0)
		m.saving.note(r.Group, "")
	}
}

// encode returns the values of the wanted members' Records, or of all the group's Records if wanted has "". A group without members has no
// Records.
func (g *group) encode(wanted map[string]bool) map[string][]byte {
	values := map[string][]byte{}
	if g == nil || g.shares() || len(g.members) == 0 && !g.consumers.any() {
		return values
	}
	put := func(member string, v any) { values[member], _ = json.Marshal(v) } // these types cannot fail
	if !wanted[""] {                                                          // only members of the consumer protocol change one by one
		for id := range wanted {
			if g.consumers != nil && g.consumers.members[id] != nil {
				put(id, g.consumers.members[id].saved())
			}
		}
		return values
	}
	head := savedGroup{Type: g.kind(), State: g.state, Generation: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol, Leader: g.leader}
	for _, member := range g.members {
		put(member.id, member.saved())
	}
	if k := g.consumers; k != nil {
		head.Topics = slices.SortedFunc(maps.Values(k.topics), func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
		for _, c := range k.order {
			put(c.id, c.saved())
		}
	}
	put("", head)
	return values
}

func (m *member) saved() savedMember {
	s := savedMember{Instance: m.instance, ClientID: m.clientID, ClientHost: m.clientHost, Session: m.session.Milliseconds(),
		Rebalance: m.rebalance.Milliseconds(), Assignment: m.assignment}
	for _, p := range m.protocols {
		s.Protocols = append(s.Protocols, savedProtocol{p.Name, p.Metadata, []byte(p.Subscription)})
	}
	return s
}

func (c *consumer) saved() savedMember {
	target := make(map[TopicPartition]int32, len(c.target))
	for tp := range c.target {
		target[tp] = 0
	}
	return savedMember{Instance: c.instance, ClientID: c.clientID, ClientHost: c.clientHost, Session: c.session.Milliseconds(),
		Rebalance: c.rebalance.Milliseconds(), Rack: c.rack, Viewer: c.viewer, Topics: c.topics, Regex: c.regex, Assignor: c.assignor,
		Subscribed: c.subscribed, Since: c.since, Epoch: c.epoch, Previous: c.previous, Waiting: c.waiting,
		Target: savePartitions(target), Assigned: savePartitions(c.assigned), Revoking: savePartitions(c.revoking)}
}

func savePartitions(epochs map[TopicPartition]int32) (list []savedPartitions) {
	for _, tp := range sorted(epochs) {
		if n := len(list); n == 0 || [16]byte(list[n-1].Topic) != tp.Topic {
			list = append(list, savedPartitions{tp.Topic[:], map[int32]int32{}})
		}
		list[len(list)-1].Epochs[tp.Partition] = epochs[tp]
	}
	return list
}

func restorePartitions(list []savedPartitions) map[TopicPartition]int32 {
	epochs := map[TopicPartition]int32{}
	for _, one := range list {
		var tp TopicPartition
		copy(tp.Topic[:], one.Topic)
		for index, epoch := range one.Epochs {
			tp.Partition = index
			epochs[tp] = epoch
		}
	}
	return epochs
}

// Restore rebuilds a group's membership from the newest values of its Records, which are keyed by member. It is called after a Tick and
// before any other step. All session timeouts start again. If a value is not valid, the group stays empty, and Unsaved removes its Records.
func (m *Machine) Restore(name string, values map[string][]byte) {
	var head savedGroup
	members := map[string]savedMember{}
	valid := json.Unmarshal(values[""], &head) == nil && len(values) > 1 // A saved group has at least one member.
	for id, value := range values {
		m.saving.remember(Record{name, id, value}, m.saving.hash(value))
		if id != "" {
			var s savedMember
			valid = valid && json.Unmarshal(value, &s) == nil
			members[id] = s
		}
	}
	patterns := map[string]*pattern{}
	for _, s := range members {
		if s.Regex != "" && patterns[s.Regex] == nil {
			re, err := CompilePattern(s.Regex)
			valid, patterns[s.Regex] = valid && err == nil, &pattern{re: re}
		}
	}
	if !valid || head.Type != Classic && head.Type != Consumer {
		m.saving.note(name, "")
		return
	}
	g := m.groups[name]
	if g == nil {
		g = m.newGroup(name)
	}
	g.state, g.generation, g.protocolType, g.protocol, g.leader = head.State, head.Generation, head.ProtocolType, head.Protocol, head.Leader
	if head.Type == Consumer {
		g.consumers = newConsumers(false)
		g.consumers.patterns = patterns
		m.restoreTopics(g.consumers, head.Topics)
	}
	for _, id := range slices.SortedFunc(maps.Keys(members), func(a, b string) int {
		return cmp.Or(cmp.Compare(members[a].Since, members[b].Since), cmp.Compare(a, b))
	}) {
		if head.Type == Consumer {
			m.restoreConsumer(g.consumers, id, members[id])
		} else {
			m.restoreMember(g, id, members[id])
		}
	}
	g.due = m.now.Add(g.rebalanceTimeout())
}

// restoreTopics restores a group's topics, and adds them to the machine's. Otherwise a rebalance before the first Topics input, as when a
// member expires, would find no topics and revoke all partitions.
func (m *Machine) restoreTopics(k *consumers, topics []Topic) {
	k.topics = map[string]Topic{}
	for _, t := range topics {
		if _, known := m.topics[t.Name]; !known && !t.Internal {
			m.topicNames = append(m.topicNames, t.Name)
		}
		k.topics[t.Name], m.topics[t.Name] = t, t
	}
}

func (m *Machine) restoreMember(g *group, id string, s savedMember) {
	member := &member{id: id, instance: s.Instance, clientID: s.ClientID, clientHost: s.ClientHost, assignment: s.Assignment,
		session: time.Duration(s.Session) * time.Millisecond, rebalance: time.Duration(s.Rebalance) * time.Millisecond}
	for _, p := range s.Protocols {
		member.protocols = append(member.protocols, Protocol{p.Name, p.Metadata, string(p.Subscription)})
	}
	m.touch(member)
	g.members = append(g.members, member)
}

func (m *Machine) restoreConsumer(k *consumers, id string, s savedMember) {
	c := &consumer{id: id, instance: s.Instance, rack: s.Rack, clientID: s.ClientID, clientHost: s.ClientHost, viewer: s.Viewer, topics: s.Topics,
		regex: s.Regex, assignor: s.Assignor, subscribed: s.Subscribed, since: s.Since, epoch: s.Epoch, previous: s.Previous, waiting: s.Waiting,
		session: time.Duration(s.Session) * time.Millisecond, rebalance: time.Duration(s.Rebalance) * time.Millisecond,
		target: partitions{}, assigned: restorePartitions(s.Assigned), revoking: restorePartitions(s.Revoking)}
	c.expires, c.revokeBy = m.now.Add(c.session), m.now.Add(c.rebalance)
	for tp := range restorePartitions(s.Target) {
		c.target[tp] = struct{}{}
	}
	for _, owned := range []map[TopicPartition]int32{c.assigned, c.revoking} {
		for tp := range owned {
			k.owner[tp] = c
		}
	}
	k.members[id], k.order = c, append(k.order, c)
}
