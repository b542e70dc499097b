package tick

import "github.com/miracledb/miracledb/log"

// Replay records the Positions of the log and the stores when the server started.
type Replay struct {
	// ReplayEnd is the log's end, and TablesAt the Position of the heap of tables.
	ReplayEnd, TablesAt log.Position
	// Together is the highest Position of any other store. The relations cannot be queried as of an earlier tick, because one store may
	// already hold rows of later ticks.
	Together log.Position
}
