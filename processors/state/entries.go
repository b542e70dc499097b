package state

// Entries is one more than the highest id of an entry. An id that is not in use has weight zero.
func (a *Arrangement) Entries() int { return a.rows.IDs() }

// Key is the bytes of the key of entry e.
func (a *Arrangement) Key(e uint32) []byte { return a.keys.Key(a.keyOf(e)) }
