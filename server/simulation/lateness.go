package simulation

import (
	"math"
	"slices"
)

// lateness is the model of a stream's watermark. It is written from docs/guides/watermarks.md, and shares nothing with the server. Times
// are seconds after firstEvent. Time passes only in pause, so a stop or a failover does not appear here.
type lateness struct {
	partitions []partitionModel
	// before is where the whole stream was a timeout ago.
	before    int
	watermark int
}

type partitionModel struct {
	newest int
	silent bool
	// held is where an open transaction keeps the partition, or unheld.
	held int
}

const (
	nowhere = math.MinInt / 2
	unheld  = math.MaxInt
)

func newLateness(partitions int) *lateness {
	return &lateness{partitions: slices.Repeat([]partitionModel{{newest: nowhere, silent: true, held: unheld}}, partitions), before: nowhere, watermark: nowhere}
}

// move takes the watermark to the time that all partitions have reached, minus the interval. It never goes back.
func (l *lateness) move() {
	least := math.MaxInt
	for _, p := range l.partitions {
		if p.silent {
			p.newest = max(p.newest, l.before)
		}
		least = min(least, p.newest, p.held)
	}
	l.watermark = max(l.watermark, least-int(watermark.Seconds()))
}

// take reports whether an event is punctual. Even a late event ends its partition's silence.
func (l *lateness) take(partition, time int) (punctual bool) {
	p := &l.partitions[partition]
	punctual = time >= l.watermark
	p.newest, p.silent = max(p.newest, time), false
	l.move()
	return punctual
}

// disregard forgets the wrong time of a partition that goes on with ordinary times.
func (l *lateness) disregard(partition int) { l.partitions[partition].newest = nowhere }

// begin follows the first record of a transaction.
func (l *lateness) begin(partition int) {
	l.partitions[partition].held = l.partitions[partition].newest
}

// end follows the events of that transaction.
func (l *lateness) end(partition int) {
	l.partitions[partition].held = unheld
	l.move()
}

// pause lets all producers be silent for longer than the timeout.
func (l *lateness) pause() {
	for i, p := range l.partitions {
		l.before, l.partitions[i].silent = max(l.before, p.newest), true
	}
	l.move()
}
