package columnar

import (
	"runtime"
	"testing"
	"time"
	"weak"
)

func TestSparesAreSharedAndThenFreed(t *testing.T) {
	s := &objectPool[[1024]byte]{create: func() *[1024]byte { return new([1024]byte) }}
	first := s.get()
	s.put(first)
	taken := make(chan *[1024]byte)
	go func() { taken <- s.get() }()
	if <-taken != first || s.get() == first {
		t.Fatal("a spare value is not handed out exactly once")
	}
	kept := weak.Make(first)
	s.put(first)
	for collections := 0; kept.Value() != nil; collections++ {
		if collections == 1000 {
			t.Fatal("an unused value is never freed")
		}
		runtime.GC()
		time.Sleep(time.Millisecond)
	}
	runtime.KeepAlive(s)
}
