package iceberg

// KeepSnapshots lowers the bound on snapshots until the returned function is called.
func KeepSnapshots(n int) (restore func()) {
	old := keepSnapshots
	keepSnapshots = n
	return func() { keepSnapshots = old }
}
