package session

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/limit"
)

func TestPlanCacheIsBoundedByItsTexts(t *testing.T) {
	c := newPlanCache(16 * limit.MiB)
	put := func(i, length int) planKey {
		key := planKey{text: fmt.Sprint(i, strings.Repeat(" ", length))}
		c.put(key, &prepared{})
		return key
	}
	short := put(0, 100)
	for i := range 100 {
		put(i, 35_000)
		put(1, 10_000) // Planning a statement again takes no more room.
	}
	if c.get(short, nil) == nil {
		t.Error("long or repeated statements have displaced a short one")
	}
	for i := range 1000 {
		last := put(i, 10_000)
		if n := len(c.mu.plans); n > 20 || c.get(last, nil) == nil {
			t.Fatalf("%d plans of 10 KB are cached; the newest is among them: %t", n, c.get(last, nil) != nil)
		}
	}
}
