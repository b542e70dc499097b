package view

import "golang.org/x/sys/unix"

// findThreadClock returns the ID by which any thread can read the CPU clock of the calling thread, as pthread_getcpuclockid(3) does.
func findThreadClock() (id int32, ok bool) {
	const ofThread, schedulerTime = 4, 2
	// Linux encodes such a clock as the complement of the thread's ID, followed by three bits for the kind of clock.
	return ^int32(unix.Gettid())<<3 | ofThread | schedulerTime, true
}
