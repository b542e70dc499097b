package statistics

import (
	"encoding/binary"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

const (
	// buckets is the number of buckets of a histogram, and also the number of common values that are kept.
	buckets = 100
	// keyBytes is how much of a value is compared.
	keyBytes = 96
)

// Column summarizes one column or indexed expression. Shares are fractions of all rows of the relation.
type Column struct {
	Type row.Type
	// Nulls is the share of NULLs, and Distinct the number of other values.
	Nulls, Distinct float64
	// Examples are some sampled values, NULLs included. Only an array or jsonb column with a gin index has them, instead of a histogram.
	Examples []row.Value
	// common and bounds are in key order. The values that are not common have the share other, evenly divided among the buckets between bounds.
	common []commonValue
	bounds []string
	other  float64
	// unseen is the share that is assumed for values which the sample lacks, so that no estimate is 0.
	unseen float64
}

type commonValue struct {
	key   string
	share float64
}

func keyOf(t row.Type, v row.Value) string {
	var stack [keyBytes]byte
	key := row.AppendKey(stack[:0], t, v, false)
	return string(key[:min(len(key), keyBytes)])
}

// summarize describes a column of a relation that has total rows, of which sampled were read. keys are their values that are not NULL.
func summarize(t row.Type, keys []string, sampled, total float64) *Column {
	slices.Sort(keys)
	c := &Column{Type: t, Nulls: 1 - float64(len(keys))/sampled, unseen: 0.3 / sampled}
	var values []commonValue // Their share is a count until it is divided by sampled.
	for _, key := range keys {
		if n := len(values); n == 0 || values[n-1].key != key {
			values = append(values, commonValue{key: key})
		}
		values[len(values)-1].share++
	}
	c.Distinct = distinctAmong(values, sampled/total)
	if len(values) > buckets {
		mean := float64(len(keys)) / c.Distinct
		// A value is common only if its count is too far above the mean for chance: by about four standard deviations.
		values = slices.DeleteFunc(values, func(v commonValue) bool { return v.share < mean+4*math.Sqrt(mean)+3 })
		slices.SortStableFunc(values, func(a, b commonValue) int { return int(b.share - a.share) })
		values = values[:min(len(values), buckets)]
		slices.SortFunc(values, func(a, b commonValue) int { return strings.Compare(a.key, b.key) })
	}
	for _, v := range values {
		c.common = append(c.common, commonValue{v.key, v.share / sampled})
	}
	keys = slices.DeleteFunc(keys, func(key string) bool { _, common := c.find(key); return common })
	c.other = float64(len(keys)) / sampled
	for i, count := 0, min(buckets, len(keys)-1); i <= count; i++ {
		c.bounds = append(c.bounds, keys[i*(len(keys)-1)/max(1, count)])
	}
	return c
}

// distinctAmong estimates the number of values from their counts in a sample of a fraction of the rows, as Haas and Stokes do. Their
// estimator assumes little skew, so frequent values are counted apart.
func distinctAmong(counts []commonValue, fraction float64) float64 {
	var frequent, values, once, rows float64
	for _, v := range counts {
		if v.share > 50 {
			frequent++
			continue
		}
		values, rows = values+1, rows+v.share
		if v.share == 1 {
			once++
		}
	}
	return max(1, frequent+rows*values/max(1e-9, rows-once+once*fraction))
}

func (c *Column) find(key string) (int, bool) {
	return slices.BinarySearchFunc(c.common, key, func(v commonValue, key string) int { return strings.Compare(v.key, key) })
}

// Equal is the share of the rows that have a value. For NULL it is that of IS NULL.
func (c *Column) Equal(v row.Value) float64 {
	if v.IsNull() {
		return max(c.Nulls, c.unseen)
	}
	if at, common := c.find(keyOf(c.Type, v)); common {
		return c.common[at].share
	}
	return max(c.other, c.unseen) / max(1, c.Distinct-float64(len(c.common)))
}

// Typical is the share of the rows that an average value has. It serves when the value is not known.
func (c *Column) Typical() float64 { return max(1-c.Nulls, c.unseen) / c.Distinct }

// Limit is one end of a range. A NULL leaves that end open.
type Limit struct {
	Value     row.Value
	Exclusive bool
}

// Between is the share of the rows with a value in a range.
func (c *Column) Between(low, high Limit) float64 {
	share := 1 - c.Nulls
	if !high.Value.IsNull() {
		share = c.below(high.Value, !high.Exclusive)
	}
	if !low.Value.IsNull() {
		share -= c.below(low.Value, low.Exclusive)
	}
	if share <= 0 {
		return c.unseen
	}
	return share
}

// Band is the share of the rows in a range of some width whose position is not known. The width is in the unit of the column's integers,
// dates or times; known is false for other types.
func (c *Column) Band(width float64) (share float64, known bool) {
	if kind := row.KindOf(c.Type.OID); kind != row.KindInt && kind != row.KindDate && kind != row.KindTime && kind != row.KindTimestamp {
		return 0, false
	}
	keys := c.bounds
	if len(keys) < len(c.common) {
		keys = nil
		for _, v := range c.common {
			keys = append(keys, v.key)
		}
	}
	if len(keys) == 0 {
		return c.unseen, true
	}
	// The middle half of the values gives the density, so that outliers such as infinity do not count.
	number := func(key string) uint64 { return binary.BigEndian.Uint64([]byte(key[len(key)-8:])) }
	span := 2 * float64(number(keys[len(keys)*3/4])-number(keys[len(keys)/4]))
	return min(1, c.Typical()+max(0, width)/max(1, span)), true
}

// below returns the share of the rows whose value is less than v, or with inclusive at most v.
func (c *Column) below(v row.Value, inclusive bool) (share float64) {
	key := keyOf(c.Type, v)
	for _, common := range c.common {
		if common.key < key || inclusive && common.key == key {
			share += common.share
		}
	}
	switch at := sort.SearchStrings(c.bounds, key); at {
	case 0:
		return share
	case len(c.bounds):
		return share + c.other
	default:
		return share + c.other*(float64(at-1)+interpolate(c.bounds[at-1], c.bounds[at], key))/float64(len(c.bounds)-1)
	}
}

// interpolate reports where a key lies between two others, from 0 to 1, by the first bytes in which these differ.
func interpolate(low, high, key string) float64 {
	same := 0
	for same < min(len(low), len(high), len(key)) && low[same] == high[same] {
		same++
	}
	number := func(key string) uint64 {
		var b [8]byte
		copy(b[:], key[same:])
		return binary.BigEndian.Uint64(b[:])
	}
	return float64(number(key)-number(low)) / max(1, float64(number(high)-number(low)))
}
