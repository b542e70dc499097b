package txn

import "context"

// A commit with catalog records excludes the creation of topics, which takes no other lock, from the check of its names until the catalog
// has them. It must not do so while it waits or writes its rows, because every other definition needs the same exclusion.

// ClaimNamesWith sets the function that begins that exclusion, and fails if a name is taken. Commit may call it more than once.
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
