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

// These constants bound the plan cache. A plan takes up to about a hundred times the memory of its statement's text, as for a long list of
// VALUES. The cache is therefore bounded by the total length of the texts as well as by their number.
const (
	// planCacheSize is the most plans in the cache. It is several times the number of statements that a large application has.
	planCacheSize = 4096
	// The texts of all cached statements may take 1/planTextShare of the memory for queries, clamped to [minPlanTextBytes, maxPlanTextBytes].
	planTextShare                      = 512
	minPlanTextBytes, maxPlanTextBytes = 128 * limit.KiB, 16 * limit.MiB
	// One statement's text may take 1/longPlanShare of the cache's limit for all texts. A longer statement is not cached, so that a bulk load does
	// not displace the other plans.
	longPlanShare = 8
)

// planCache keeps the plans of statements for all sessions, so that a repeated statement is not planned again. A plan is returned only for the
// catalog snapshot against which it was made.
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
			// The whole cache is dropped. Statements with literals in their text fill it up, and their plans are seldom used again.
			clear(c.mu.plans)
			c.mu.textBytes = 0
		}
		c.mu.textBytes += size
	}
	c.mu.plans[key] = p
}
