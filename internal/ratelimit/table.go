package ratelimit

import (
	"hash/maphash"
	"sync"
	"time"
)

const (
	shards = 64
	// perShard is how many keys a shard holds: 262,144 in all, which take some 16 MiB.
	perShard = 4096
)

// table holds a value for each key. Keys are known by their hash alone: two of one hash share a value.
type table[V any] struct {
	seed  maphash.Seed
	parts [shards]part[V]
}

type part[V any] struct {
	sync.Mutex
	of map[uint64]*V
	// swept is when idle keys were last evicted. That happens at most once a second, so that a flood of new keys cannot cause a sweep each.
	swept time.Duration
}

func newTable[V any]() *table[V] {
	t := &table[V]{seed: maphash.MakeSeed()}
	for i := range t.parts {
		t.parts[i].of = map[uint64]*V{}
		t.parts[i].swept = -time.Hour
	}
	return t
}

// do calls change with a key's value, under the lock of its shard. idle reports whether a value is equivalent to a new one, so that a full
// shard may evict it.
func (t *table[V]) do(key string, now time.Duration, idle func(*V) bool, change func(*V)) {
	hash := maphash.String(t.seed, key)
	p := &t.parts[hash%shards]
	p.Lock()
	defer p.Unlock()
	v := p.of[hash]
	if v == nil && len(p.of) >= perShard && now-p.swept >= time.Second {
		p.swept = now
		for k, old := range p.of {
			if idle(old) {
				delete(p.of, k)
			}
		}
	}
	if v == nil && len(p.of) >= perShard {
		hash = 0 // All keys for which the shard has no room share this entry.
		v = p.of[hash]
	}
	if v == nil {
		v = new(V)
		p.of[hash] = v
	}
	change(v)
}

// size is how many keys have a place.
func (t *table[V]) size() (n int) {
	for i := range t.parts {
		t.parts[i].Lock()
		n += len(t.parts[i].of)
		t.parts[i].Unlock()
	}
	return n
}
