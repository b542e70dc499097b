package tick

import "github.com/miracledb/miracledb/log"

// Replay records the Positions of the log and the stores when the server started.
type Replay struct {
	// ReplayEnd is the log's end at the start. TablesAt is the Position that the heap, the row store of tables, had reached.
	ReplayEnd, TablesAt log.Position
	// StoresAlignedAt is the highest Position of any store other than the heap of tables. Until the replay reaches it, some store already has rows
	// of later ticks, so the relations cannot be queried.
	StoresAlignedAt log.Position
}
