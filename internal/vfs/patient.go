package vfs

import "time"

const (
	// patience is how long Open waits for a file descriptor. The wait must end, because the holders of descriptors may wait for the caller.
	patience = 30 * time.Second
	// patientRetry is how often it is tried.
	patientRetry = 20 * time.Millisecond
)

// Patient wraps fs so that Open waits for a free file descriptor, for at most half a minute or until ended is closed. It is for a library
// such as Pebble, which repeats a failed write but passes a failed read on to its caller.
func Patient(fs FS, ended <-chan struct{}) FS { return patient{fs, ended} }

type patient struct {
	FS
	ended <-chan struct{}
}

func (p patient) Unwrap() FS { return p.FS }

func (p patient) Open(name string, opts ...OpenOption) (File, error) {
	var waited time.Duration
	for ; ; waited += patientRetry {
		f, err := p.FS.Open(name, opts...)
		if err == nil || !NoDescriptors(err) || waited >= patience {
			return f, err
		}
		select {
		case <-time.After(patientRetry):
		case <-p.ended:
			return f, err
		}
	}
}
