package group

import (
	"cmp"
	"slices"
)

// This file has the server-side assignors of consumer groups (KIP-848). At each new epoch an assignor computes every member's target: the
// partitions that it should own. reconcile.go then moves the members to their targets.

// partitions is a set of partitions.
type partitions = map[TopicPartition]struct{}

// An assignor distributes the partitions of the subscribed topics over the members of a group. It returns a target for each member, in the
// order of members. A member gets only partitions of topics to which it is subscribed.
type assignor func(members []*consumer, topics map[string]Topic) []partitions

// The names by which clients ask for assignors (KIP-848).
const (
	uniformAssignor = "uniform"
	rangeAssignor   = "range"
	simpleAssignor  = "simple" // only for share groups
)

var assignors = map[string]assignor{uniformAssignor: assignUniform, rangeAssignor: assignRange, simpleAssignor: assignSimple}

// subscribers are the members that subscribe to a topic, as indexes into the assignor's list of members.
type subscribers struct {
	topic   Topic
	members []int
}

// bySubscribers returns the subscribed topics with their members. Topics with fewer subscribers come first, so that they are assigned
// before their few candidates are loaded with other topics.
func bySubscribers(members []*consumer, topics map[string]Topic) []subscribers {
	at := map[string]int{}
	var out []subscribers
	for i, c := range members {
		for _, name := range c.subscribed {
			j, ok := at[name]
			if !ok {
				j = len(out)
				at[name] = j
				out = append(out, subscribers{topic: topics[name]})
			}
			out[j].members = append(out[j].members, i)
		}
	}
	slices.SortFunc(out, func(a, b subscribers) int {
		return cmp.Or(cmp.Compare(len(a.members), len(b.members)), cmp.Compare(a.topic.Name, b.topic.Name))
	})
	return out
}

// assignUniform balances the numbers of partitions while moving few of them. First each member keeps its previous target. Then each unowned
// partition goes to the subscriber with the fewest partitions. Finally a member that has at least two more partitions than another gives it
// one, if both subscribe to that topic. With equal subscriptions, any two members differ by at most one partition.
func assignUniform(members []*consumer, topics map[string]Topic) []partitions {
	u := uniform{targets: make([]partitions, len(members)), owner: map[TopicPartition]int{}}
	u.keep(members, topics)
	read := bySubscribers(members, topics)
	for _, s := range read {
		for p := range s.topic.Partitions {
			tp := TopicPartition{s.topic.ID, p}
			if _, owned := u.owner[tp]; !owned {
				u.give(tp, u.least(s.members))
			}
		}
	}
	for moved := true; moved; {
		moved = false
		for _, s := range read {
			moved = u.level(s) || moved
		}
	}
	return u.targets
}

// uniform is an assignment in progress: the target of each member, and the owner of each partition.
type uniform struct {
	targets []partitions
	owner   map[TopicPartition]int
}

// keep gives each member the partitions of its previous target whose topics it still subscribes to. If all subscriptions are equal, a
// member keeps at most its even share, so that no partition moves twice.
func (u *uniform) keep(members []*consumer, topics map[string]Topic) {
	byID, total, equal := make(map[[16]byte]Topic, len(topics)), 0, true
	for _, t := range topics {
		byID[t.ID] = t
		total += int(t.Partitions)
	}
	for _, c := range members {
		equal = equal && slices.Equal(c.subscribed, members[0].subscribed)
	}
	larger := 0 // how many members may still keep one partition more than the even share
	if equal && len(members) > 0 {
		larger = total % len(members)
	}
	for i, c := range members {
		u.targets[i] = partitions{}
		share, extra := total, 0
		if equal {
			share, extra = total/len(members), min(1, larger)
		}
		for _, tp := range sorted(c.target) {
			t := byID[tp.Topic]
			if _, reads := slices.BinarySearch(c.subscribed, t.Name); !reads || tp.Partition >= t.Partitions {
				continue
			}
			if len(u.targets[i]) == share { // The member has its share, and may keep one partition more if extra is 1.
				share += extra
				larger -= extra
				extra = 0
			}
			if len(u.targets[i]) < share {
				u.give(tp, i)
			}
		}
	}
}

func (u *uniform) give(tp TopicPartition, to int) {
	if from, ok := u.owner[tp]; ok {
		delete(u.targets[from], tp)
	}
	u.owner[tp] = to
	u.targets[to][tp] = struct{}{}
}

func (u *uniform) least(among []int) int {
	least := among[0]
	for _, i := range among {
		if len(u.targets[i]) < len(u.targets[least]) {
			least = i
		}
	}
	return least
}

// level moves partitions of a topic from their busiest owner to the subscriber with the fewest partitions, while the two differ by two or
// more. Each move lowers the sum of the squared loads, so the process terminates.
func (u *uniform) level(s subscribers) (moved bool) {
	held := map[int][]TopicPartition{}
	for p := range s.topic.Partitions {
		tp := TopicPartition{s.topic.ID, p}
		held[u.owner[tp]] = append(held[u.owner[tp]], tp)
	}
	for {
		from, to := -1, u.least(s.members)
		for _, i := range s.members {
			if len(held[i]) > 0 && (from < 0 || len(u.targets[i]) > len(u.targets[from])) {
				from = i
			}
		}
		if from < 0 || len(u.targets[from]) < len(u.targets[to])+2 {
			return moved
		}
		last := len(held[from]) - 1
		tp := held[from][last]
		held[from], held[to], moved = held[from][:last], append(held[to], tp), true
		u.give(tp, to)
	}
}

// assignRange divides each topic's partitions into consecutive ranges, one for each subscriber, in the order of their instance or member
// ids. So a member gets the same partition numbers of all topics that have equal partition counts and subscribers.
func assignRange(members []*consumer, topics map[string]Topic) []partitions {
	targets := make([]partitions, len(members))
	for i := range members {
		targets[i] = partitions{}
	}
	for _, s := range bySubscribers(members, topics) {
		slices.SortFunc(s.members, func(a, b int) int {
			return cmp.Compare(cmp.Or(members[a].instance, members[a].id), cmp.Or(members[b].instance, members[b].id))
		})
		next, n := int32(0), int32(len(s.members))
		for i, to := range s.members {
			count := s.topic.Partitions / n
			if int32(i) < s.topic.Partitions%n {
				count++
			}
			for range count {
				targets[to][TopicPartition{s.topic.ID, next}] = struct{}{}
				next++
			}
		}
	}
	return targets
}
