package simulation

import (
	"math"
	"slices"
)

// lateness is the model of the watermark of a stream without an idle_timeout. It is written from docs/guides/watermarks.md, and shares nothing
// with the server. Times are seconds after firstEvent. A pause, a stop or a failover changes nothing, and so does not appear here.
type lateness struct {
	partitions []partitionModel
	watermark  int
}

type partitionModel struct {
	newest int
	// held is where an open transaction keeps the partition, or unheld.
	held int
}

const (
	nowhere = math.MinInt / 2
	unheld  = math.MaxInt
)

func newLateness(partitions int) *lateness {
	return &lateness{partitions: slices.Repeat([]partitionModel{{newest: nowhere, held: unheld}}, partitions), watermark: nowhere}
}

// move takes the watermark to the time that all partitions have reached, minus the interval. It never goes back.
func (l *lateness) move() {
	least := math.MaxInt
	for _, p := range l.partitions {
		least = min(least, p.newest, p.held)
	}
	l.watermark = max(l.watermark, least-int(watermark.Seconds()))
}

// take reports whether an event is punctual.
func (l *lateness) take(partition, time int) (punctual bool) {
	p := &l.partitions[partition]
	punctual = time >= l.watermark
	p.newest = max(p.newest, time)
	l.move()
	return punctual
}

// begin follows the first record of a transaction.
func (l *lateness) begin(partition int) {
	l.partitions[partition].held = l.partitions[partition].newest
}

// end follows the events of that transaction.
func (l *lateness) end(partition int) {
	l.partitions[partition].held = unheld
	l.move()
}
