package live

import (
	"errors"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	circuits "github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/state"
)

const (
	// diskDivisor is how many bytes of state on disk count as one byte of a role's memory. One limit thereby bounds both.
	diskDivisor = 256
	// A circuit is evicted when less than 1/spareDivisor of its role's limit would be left for results and for other queries.
	spareDivisor = 4
	// The memory of a circuit's store on disk takes 1/storeDivisor of that limit.
	storeDivisor = 8
)

// useDisk lets the program evict state that is larger than the memory of its store.
func (c *circuit) useDisk() error {
	o := &c.group.hub.o
	_, most := c.group.findRoom()
	most = min(most, o.Memory.Limit())
	size := spill.MapMemory(most / storeDivisor)
	// One step may evict many times before the circuit is charged.
	space := o.Spill.With(spill.Terms{Limit: diskDivisor * most})
	d := circuits.Disk{Least: size, Large: pieceBytes, NewTally: func() circuits.Tally { return space.NewTally() }}
	if o.EvictAlways {
		d.Least, d.Always = 0, true
		size = spill.MapMemory(0) // Every circuit gets a store then, and so many large ones would exceed the limit.
	}
	d.Open = func() (_ state.Backing, err error) {
		if c.store == nil {
			c.store, err = space.NewMapOf(size)
			c.storeMemory = size
		}
		return backing{c.store}, err
	}
	c.program.SetSizes(circuits.Sizes{Piece: pieceBytes})
	return c.program.UseDisk(d, false)
}

// backing is the state.Backing of a circuit.
type backing struct{ *spill.Map }

func (b backing) Get(key []byte) ([]byte, error) {
	value, _, err := b.Map.Get(key)
	return value, err
}

// size is what the circuit counts against the limits of its roles.
func (c *circuit) size() limit.Bytes {
	if c.store == nil {
		return c.program.Memory()
	}
	return c.program.Memory() + c.storeMemory + c.store.Bytes()/diskDivisor
}

// fit evicts the state if memory is short, and charges the roles for what is left. Any growth is charged to the roles of the results in
// causes.
func (c *circuit) fit(causes []*result) error {
	room, most := c.group.findRoom()
	fitsPool := c.account.SetState(c.program.Memory() + c.storeMemory)
	if (!fitsPool || c.size() > room-most/spareDivisor) && c.program.Evictable() > 0 {
		if err := c.program.Evict(); err != nil {
			return err
		}
		c.account.SetState(c.program.Memory() + c.storeMemory)
	}
	return c.group.chargeCircuit(c.size(), causes)
}

// explainDiskError reports a failure to write state to disk as a lack of memory, so that the group treats both alike.
func explainDiskError(err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.State != codes.Io && e.State != codes.DiskFull && e.State != codes.ConfigurationLimitExceeded {
		return err
	}
	explained := *errMemory
	return explained.WithDetail("The query's state could not move to disk: %v.", err)
}

// close frees the circuit's memory and files.
func (c *circuit) close() {
	if c.store != nil {
		_ = c.store.Close() // The next start removes any files that remain.
	}
	c.account.Close()
	c.group.refundCircuit()
}
