package log

// Section is a range of a file that holds whole record batches, so they can be sent to a socket without a copy in memory.
type Section struct {
	File     uintptr // its descriptor, open until Close
	At, Size int64   // bytes
	End      int64   // the offset after the last record
	Close    func()
}
