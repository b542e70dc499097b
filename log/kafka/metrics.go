package kafka

import (
	"cmp"
	"crypto/tls"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/group"
)

// Metrics are what a server has counted since Open, and what it and its log hold now.
type Metrics struct {
	All        TopicCounts // the totals, including dropped topics and requests for unknown topics
	Topics     []TopicCounts
	Requests   []RequestCounts
	Listeners  [2]ListenerCounts // plaintext, then TLS
	Partitions []PartitionMetrics
	Groups     []GroupMetrics
	// NumTopics, NumPartitions and NumGroups are the totals, including what LeftOut counts.
	NumTopics, NumPartitions, NumGroups int
	// Brokers counts the members that answer. Controllers is 1 on the leader. Only the leader counts UnderReplicated partitions, and each member
	// counts the Leaderless ones.
	Brokers, Controllers, UnderReplicated, Leaderless int
	// LeftOut counts what Partitions and Groups omit: the entries beyond metricSeries, and the groups whose name is too long or not UTF-8.
	LeftOut int
}

// TopicCounts are what clients did with a topic. Produces and Fetches count partitions of requests, as Kafka does.
type TopicCounts struct {
	Name                                             string
	MessagesIn, BytesIn, BytesOut                    int64
	Produces, FailedProduces, Fetches, FailedFetches int64
}

// RequestCounts are the answered requests of one key.
type RequestCounts struct {
	Name     string  // by kmsg: "Produce"
	Versions []int64 // requests by version
	// Buckets is a histogram of latencies, and is not cumulative. Bucket i counts those up to LatencyBounds[i], and the last bucket those
	// above all bounds. A latency lasts from when the request was read until its answer was sent.
	Buckets         [len(LatencyBounds) + 1]int64
	Took, Throttled time.Duration // sums
}

// ListenerCounts are the connections of the listeners of one security protocol.
type ListenerCounts struct{ Accepted, Open int64 }

// PartitionMetrics are a partition's limits and the bytes of its records on the disk.
type PartitionMetrics struct {
	Topic     string
	Partition int32
	log.Bounds
	Size int64
}

// GroupMetrics are a group's number of members, and its progress in each partition for which it has committed an offset.
type GroupMetrics struct {
	Name    string
	Members int
	Offsets []GroupOffset
}

// GroupOffset is a committed offset. Lag is what the partition has beyond it.
type GroupOffset struct {
	Topic     string
	Partition int32
	Committed int64
	Lag       int64
}

const (
	// metricSeries bounds the partitions in Metrics, and separately the offsets of groups, because a monitoring system stores several time
	// series for each.
	metricSeries = 20_000
	// metricGroupName bounds the length of a group's name in Metrics, because clients choose that name.
	metricGroupName = 255
)

// Metrics returns what the server has counted and holds. It costs some microseconds for each partition and group.
func (s *Server) Metrics() Metrics {
	topics := s.log.Topics()
	out := Metrics{NumTopics: len(topics), Requests: s.meters.requestCounts()}
	out.Topics, out.All = s.meters.topicCounts(s.log)
	out.Listeners = s.listenerCounts()
	for _, t := range topics {
		out.NumPartitions += int(t.Partitions)
		for i := range t.Partitions {
			p := log.Partition{Topic: t.ID, Index: i}
			b, err := s.log.Bounds(p)
			if err != nil {
				continue // dropped since
			}
			if len(out.Partitions) == metricSeries {
				out.LeftOut++
				continue
			}
			out.Partitions = append(out.Partitions, PartitionMetrics{Topic: t.Name, Partition: i, Bounds: b, Size: s.log.Size(p)})
		}
	}
	s.groupMetrics(&out)
	s.clusterMetrics(&out)
	return out
}

func (s *Server) clusterMetrics(out *Metrics) {
	if s.options.Cluster == nil {
		out.Brokers, out.Controllers = 1, 1
		return
	}
	l := s.clusterLayout(false)
	if secure := s.clusterLayout(true); len(secure.brokers) > len(l.brokers) { // Members may listen only with TLS.
		l = secure
	}
	out.Brokers = len(l.brokers)
	switch {
	case s.options.leads():
		out.Controllers = 1
		out.UnderReplicated = min(len(l.offline), 1) * out.NumPartitions // Every voter is a replica of every partition.
	case l.leader.id == noNode:
		out.Leaderless = out.NumPartitions
	}
}

// groupMetrics adds the groups.
func (s *Server) groupMetrics(out *Metrics) {
	groups := s.coordinator.list()
	out.NumGroups = len(groups)
	room := metricSeries
	for _, g := range groups {
		if len(g.Name) > metricGroupName || !utf8.ValidString(g.Name) || room <= 0 {
			out.LeftOut++
			continue
		}
		m := GroupMetrics{Name: g.Name, Members: s.coordinator.members(g)}
		room--
		for _, o := range s.lags(g) {
			room--
			if room < 0 {
				out.LeftOut++
				continue
			}
			m.Offsets = append(m.Offsets, o)
		}
		out.Groups = append(out.Groups, m)
	}
}

// lags returns a group's offset and lag in each of its partitions that still exists.
func (s *Server) lags(g group.Group) (out []GroupOffset) {
	if g.Type == group.Share {
		for _, o := range s.shares.offsets(g.Name) {
			if topic, ok := s.log.TopicByID(o.partition.Topic); ok {
				out = append(out, GroupOffset{Topic: topic.Name, Partition: o.partition.Index, Committed: o.start, Lag: o.lag})
			}
		}
		return out
	}
	for _, o := range s.coordinator.offsets(g.Name) {
		topic, ok := s.log.Topic(o.Topic)
		if !ok {
			continue
		}
		if b, err := s.log.Bounds(log.Partition{Topic: topic.ID, Index: o.Partition}); err == nil {
			out = append(out, GroupOffset{Topic: o.Topic, Partition: o.Partition, Committed: o.Offset, Lag: max(0, b.End-o.Offset)})
		}
	}
	return out
}

// members counts the members of a group.
func (c *coordinator) members(g group.Group) int {
	if d, ok := c.describeConsumers(g.Name); ok {
		return len(d.Members)
	}
	return len(c.describe(g.Name).Members)
}

func (s *Server) listenerCounts() (out [2]ListenerCounts) {
	out[0].Accepted, out[1].Accepted = s.meters.accepted.clear.Load(), s.meters.accepted.tls.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.mu.conns {
		if _, encrypted := c.net.(*tls.Conn); encrypted {
			out[1].Open++
		} else {
			out[0].Open++
		}
	}
	return out
}

// topicCounts returns the counts of the existing topics, sorted by name, and the totals. It also discards the meters of dropped topics.
func (m *meters) topicCounts(l log.Log) (out []TopicCounts, all TopicCounts) {
	m.mu.Lock()
	defer m.mu.Unlock()
	meters := *m.topics.Load()
	kept := make(map[log.TopicID]*topicMeter, len(meters))
	for id, meter := range meters {
		counts := meter.counts()
		if topic, ok := l.TopicByID(id); ok {
			counts.Name, kept[id] = topic.Name, meter
			out = append(out, counts)
		} else {
			m.mu.gone.add(counts)
		}
	}
	if len(kept) < len(meters) {
		m.topics.Store(&kept)
	}
	all = m.mu.gone
	all.add(m.unknown.counts())
	for _, c := range out {
		all.add(c)
	}
	slices.SortFunc(out, func(a, b TopicCounts) int { return cmp.Compare(a.Name, b.Name) })
	return out, all
}

func (t *topicMeter) counts() TopicCounts {
	return TopicCounts{MessagesIn: t.messagesIn.Load(), BytesIn: t.bytesIn.Load(), BytesOut: t.bytesOut.Load(),
		Produces: t.produces.Load(), FailedProduces: t.failedProduces.Load(), Fetches: t.fetches.Load(), FailedFetches: t.failedFetches.Load()}
}

func (t *TopicCounts) add(o TopicCounts) {
	t.MessagesIn += o.MessagesIn
	t.BytesIn += o.BytesIn
	t.BytesOut += o.BytesOut
	t.Produces += o.Produces
	t.FailedProduces += o.FailedProduces
	t.Fetches += o.Fetches
	t.FailedFetches += o.FailedFetches
}

// requestCounts returns the counts of the keys that have been used, by key.
func (m *meters) requestCounts() (out []RequestCounts) {
	for _, key := range slices.Sorted(maps.Keys(m.requests)) {
		meter := m.requests[key]
		c := RequestCounts{Name: kmsg.NameForKey(key), Versions: make([]int64, len(meter.versions)),
			Took: time.Duration(meter.took.Load()), Throttled: time.Duration(meter.throttled.Load())}
		used := false
		for i := range c.Versions {
			c.Versions[i] = meter.versions[i].Load()
			used = used || c.Versions[i] > 0
		}
		for i := range c.Buckets {
			c.Buckets[i] = meter.buckets[i].Load()
		}
		if used {
			out = append(out, c)
		}
	}
	return out
}
