package view

import "golang.org/x/sys/unix"

// findThreadClock returns the ID by which any thread can read the CPU clock of the calling thread, as pthread_getcpuclockid(3) does.
func findThreadClock() (id int32, ok bool) {
	const ofThread, schedulerTime = 4, 2
	return ^int32(unix.Gettid())<<3 | ofThread | schedulerTime, true
}
