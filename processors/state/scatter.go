package state

// Scatter copies each key's entries to the Arrangement that to returns for the key's hash. Nothing may have been evicted.
func (a *Arrangement) Scatter(to func(hash uint64) *Arrangement) {
	var key, row Rows
	var entry [1]uint32
	for e := range uint32(a.Entries()) {
		if a.weights[e] != 0 {
			target := to(key.Set(a.Key(e)).Hashes[0])
			row.Reset(0)
			row.Append(a.Row(e))
			target.Update(&key, &row, a.weights[e:e+1], entry[:])
			target.degrees[entry[0]] = a.degrees[e]
		}
	}
}
