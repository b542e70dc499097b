package broker

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
)

func TestSweepReportsAFileThatRemains(t *testing.T) {
	b, _ := start(t, Options{Dir: t.TempDir()})
	var isRemovable atomic.Bool
	b.flusher.removeLater(func() error {
		if isRemovable.Load() {
			return nil
		}
		return syscall.EIO
	})
	for range 2 {
		if err := b.Sweep(t.Context()); !errors.Is(err, syscall.EIO) {
			t.Fatalf("Sweep returns %v although a deletion fails", err)
		}
	}
	isRemovable.Store(true)
	if err := b.Sweep(t.Context()); err != nil {
		t.Fatal(err)
	}
}
