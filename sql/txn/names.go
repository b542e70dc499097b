package txn

import "context"

// The creation of a topic takes no SQL lock, so a new topic could take a name that a transaction is about to define. A commit with catalog
// records therefore claims its names: it blocks the creation of topics, checks that the names are free, and lifts the block when the
// catalog has them. Every other commit with definitions needs the same block, so a transaction must not hold it while it waits for other
// work or writes its rows.

// ClaimNamesWith sets the function that blocks the creation of topics until release is called, and that fails if one of the transaction's
// names is taken. Commit may call the function more than once.
func (tx *Tx) ClaimNamesWith(claim func(context.Context) (release func(), err error)) {
	tx.names.claim = claim
}

type nameClaim struct {
	claim func(context.Context) (release func(), err error)
	// end is nil unless the names are claimed.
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
