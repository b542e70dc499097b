package session

import (
	"fmt"
	"strings"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/views/catalog"
)

// A plan takes up to about a hundred times the memory of its text, as for a long list of VALUES. The cache is therefore bounded by the length
// of its texts as well as by their number.
const (
	// planCacheSize is several times the number of statements that a large application has.
	planCacheSize = 4096
	// The texts may take 1/planTextShare of the queries' memory, within these bounds.
	planTextShare                      = 512
	minPlanTextBytes, maxPlanTextBytes = 128 * limit.KiB, 16 * limit.MiB
	// One text may take 1/longPlanShare of that. A longer one is not cached, so that a bulk load does not displace the other plans.
	longPlanShare = 8
)

// planCache keeps checked statements by text, so that the hot path neither parses nor plans.
type planCache struct {
	maxTextBytes limit.Bytes
	mu           struct {
		sync.Mutex
		plans     map[planKey]*prepared
		textBytes limit.Bytes
	}
}

type planKey struct {
	database          delta.RelationID
	text, path, types string
	who               *auth.Subject
	rowSecurityOff    bool
}

// newPlanCache returns an empty cache for a server whose queries share the given memory.
func newPlanCache(queryMemory limit.Bytes) *planCache {
	c := &planCache{maxTextBytes: min(max(queryMemory/planTextShare, minPlanTextBytes), maxPlanTextBytes)}
	c.mu.plans = map[planKey]*prepared{}
	return c
}

func typesKey(types []row.Type) string {
	if len(types) == 0 {
		return ""
	}
	var b strings.Builder
	for _, t := range types {
		fmt.Fprintf(&b, "%d:%d,", t.CatalogOID(), t.Mod)
	}
	return b.String()
}

func (c *planCache) get(key planKey, snap *catalog.Snapshot) *prepared {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.mu.plans[key]; p != nil && p.catalog == snap {
		return p
	}
	return nil
}

func (c *planCache) put(key planKey, p *prepared) {
	size := limit.Bytes(len(key.text))
	if size > c.maxTextBytes/longPlanShare {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.plans[key] == nil {
		if len(c.mu.plans) >= planCacheSize || c.mu.textBytes+size > c.maxTextBytes {
			clear(c.mu.plans) // Statements with literals in their text cause this, and their plans are seldom used again.
			c.mu.textBytes = 0
		}
		c.mu.textBytes += size
	}
	c.mu.plans[key] = p
}
