package broker

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// When a read finds a corrupt segment, the log keeps running. This file remembers the first damage of each partition, so that it can be
// reported and, in a cluster, repaired from other members. It also adds the advice for the operator to the error.

// Remedy is the advice for the operator that accompanies an error about a damaged log.
const Remedy = "Check the disk. Stop the server and run `miracledb log check` to list all damage, then restore a backup into a new directory. " +
	"If only one topic is damaged and its data is not needed, drop it instead."

// MemberRemedy is the advice for the operator about damage that a cluster member cannot repair from the other members.
const MemberRemedy = "Check the disk. If the other members have a leader, stop this one, run `miracledb cluster remove` with its id against another member, " +
	"and start it with an empty data directory and --join. Without a leader, keep the directory and start the others first."

// RepairHint is the hint of an error for damage that a running member has found.
const RepairHint = "Try again, or use another member: this one repairs itself from the others. If its alarm stays: " + MemberRemedy

// Damage is the first fault that a read has found in a partition's segments.
type Damage struct {
	Topic     string
	Partition int32
	Err       error
	// FailedRepairs counts the failed attempts to repair the partition from other members of the cluster.
	FailedRepairs int

	offset int64 // the offset at which the failed read began
}

// damages has the first Damage of each partition.
type damages struct {
	sync.Mutex
	found map[log.Partition]Damage
	// replicated is set while the cluster has other members.
	replicated atomic.Bool
}

// noteDamage takes the error of a read that began at an offset of p. If the error is Corrupt, it records the partition as damaged, and returns the
// error with advice for the operator. Any other error is returned unchanged.
func (d *durable) noteDamage(p log.Partition, offset int64, err error) error {
	if !errs.Is(err, errs.Corrupt) {
		return err
	}
	d.damages.Lock()
	defer d.damages.Unlock()
	if d.damages.found == nil {
		d.damages.found = map[log.Partition]Damage{}
	}
	if _, known := d.damages.found[p]; !known {
		d.damages.found[p] = Damage{Partition: p.Index, Err: err, offset: offset}
	}
	// Other members can repair the damage, so clients should retry. Formatting with %v hides log.ErrCorruptBatch, on which Kafka's consumers would
	// stop retrying.
	if d.damages.replicated.Load() {
		return errs.New(errs.Corrupt, "%v", err).WithHint("%s", RepairHint)
	}
	return withRemedy(err)
}

// withRemedy gives a Corrupt error the hint Remedy, unless it has a hint.
func withRemedy(err error) error {
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != errs.Corrupt || e.Hint != "" {
		return err
	}
	return errs.New(errs.Corrupt, "%w", err).WithHint("%s", Remedy)
}

// Damages lists the damage that reads have found since Open, sorted by topic and partition. An entry is dropped once the damaged segment is removed
// or repaired.
func (b *Broker) Damages() (all []Damage) {
	d := b.durable
	d.damages.Lock()
	defer d.damages.Unlock()
	for p, one := range d.damages.found {
		gone := true
		if store := d.store(p); store != nil {
			infos, _ := store.Segments()
			gone = len(infos) == 0 || infos[0].Base > one.offset
		}
		if gone {
			delete(d.damages.found, p)
		} else if t, ok := b.TopicByID(p.Topic); ok {
			one.Topic = t.Name
			all = append(all, one)
		}
	}
	slices.SortFunc(all, func(a, b Damage) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return all
}
