package log

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
)

// In a sharded cluster, the nodes divide the partitions of each sharded topic among them, round robin: shard 1/2 has the partitions 0, 2, 4
// and so on, and shard 2/2 the others. The shards with the same count form a set, which together has all partitions.

// MaxShards bounds the shards of one set.
const MaxShards = 1024

// Shard is a node's part of each sharded topic: number Index out of Count, counted from 1. The zero Shard is that of a node outside a sharded
// cluster, and holds everything.
type Shard struct{ Index, Count int32 }

// ParseShard reads "i/n". Errors: Invalid.
func ParseShard(text string) (Shard, error) {
	index, count, _ := strings.Cut(text, "/")
	i, _ := strconv.ParseUint(index, 10, 16)
	n, _ := strconv.ParseUint(count, 10, 16)
	if i < 1 || i > n || n > MaxShards {
		return Shard{}, errs.New(errs.Invalid, "a shard is I/N with 1 <= I <= N <= %d, such as 1/2: not %.40q", MaxShards, text)
	}
	return Shard{int32(i), int32(n)}, nil
}

// ShardOf returns the shard, out of count, that holds a partition.
func ShardOf(partition, count int32) Shard { return Shard{partition%count + 1, count} }

// Holds reports whether a partition of a sharded topic belongs to the shard.
func (s Shard) Holds(partition int32) bool { return s.Whole() || ShardOf(partition, s.Count) == s }

// Whole reports whether the shard has all partitions.
func (s Shard) Whole() bool { return s.Count <= 1 }

// IsZero reports whether the node is outside a sharded cluster.
func (s Shard) IsZero() bool { return s.Count == 0 }

func (s Shard) String() string { return fmt.Sprintf("%d/%d", max(s.Index, 1), max(s.Count, 1)) }

// MarshalText implements encoding.TextMarshaler.
func (s Shard) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Shard) UnmarshalText(text []byte) (err error) {
	*s, err = ParseShard(string(text))
	return err
}

// ShardMember is a running node of a sharded cluster.
type ShardMember struct {
	// Member.ID is derived from its cluster address.
	Member
	Shard Shard `json:"shard"`
	// Self marks the node that was asked, and Writer the one that writes the log.
	Self, Writer bool `json:"-"`
	// Reachable is set if it has answered this node within the last two seconds. Serving is set if it is reachable and has caught up.
	Reachable, Serving bool `json:"-"`
	// Damaged is set if it has lost rows of some stream.
	Damaged bool `json:"-"`
	// Applied is the Position of its newest version when it last answered.
	Applied Position `json:"-"`
}

// SortShardMembers orders members by set, shard and address.
func SortShardMembers(members []ShardMember) {
	slices.SortFunc(members, func(a, b ShardMember) int {
		return cmp.Or(cmp.Compare(a.Shard.Count, b.Shard.Count), cmp.Compare(a.Shard.Index, b.Shard.Index), cmp.Compare(a.Addresses.Cluster, b.Addresses.Cluster))
	})
}

// Contains reports whether every partition of another shard belongs to this one.
func (s Shard) Contains(other Shard) bool {
	return s.Whole() || other.Count%s.Count == 0 && s.Holds(other.Index-1)
}

// Split says that a shard began with the stores of a larger shard. The zero Split is that of a shard which has read the log from its beginning.
type Split struct {
	Parent Shard `json:"parent"`
	// At is the Position of the parent's checkpoint. The stores have the rows of the shard's siblings too until they have passed Until.
	At    Position `json:"at"`
	Until Position `json:"until"`
	// Uneven says that one of the new shards (Heir) has inherited state of the other new shards' partitions. All of them must then come
	// from this same Split.
	Uneven bool `json:"uneven,omitempty"`
}

// Heir reports whether a child shard inherits the part of the parent's state that belongs to no single partition.
func (s Split) Heir(child Shard) bool { return child.Index == s.Parent.Index }
