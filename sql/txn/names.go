package txn

import "context"

// The creation of a Kafka topic takes no SQL lock, so a new topic could take the name of a relation that a transaction is about to create. A
// commit with DDL therefore claims its names: it blocks the creation of topics, checks that the names are free, and lifts the block once the
// catalog has them. Only one commit can hold the block at a time, so a transaction must not hold it while it waits for other work or writes
// its rows.

// ClaimNamesWith sets the function with which Commit reserves the names of the transaction's new relations. That function must fail if a
// name is taken, and otherwise block the creation of topics until its release function is called. Commit may call it more than once.
func (tx *Tx) ClaimNamesWith(claim func(context.Context) (release func(), err error)) {
	tx.names.claim = claim
}

type nameClaim struct {
	claim func(context.Context) (release func(), err error)
	// end releases the claimed names. It is nil while they are not claimed.
	end func()
}

func (n *nameClaim) acquire(ctx context.Context) (err error) {
	if n.claim != nil && n.end == nil {
		n.end, err = n.claim(ctx)
	}
	return err
}

func (n *nameClaim) release() {
	if n.end != nil {
		n.end()
		n.end = nil
	}
}
