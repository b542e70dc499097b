package access

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/miracledb/miracledb/log"
)

func TestFailedLoginsOfVisits(t *testing.T) {
	g := NewGate(NewStore(&properties{}), nil)
	from := netip.MustParseAddr("2001:db8::1")
	ann := Visit{Listener: "x", Name: "ann", From: from}
	for range failuresOfName {
		if err := g.Try(ann); err != nil {
			t.Fatal(err)
		}
		g.Failed(ann, ErrAuthentication)
	}
	err := g.Try(ann)
	if l, ok := WaitOf(err); !ok || l.Wait <= 0 {
		t.Errorf("the sixth: %v", err)
	}
	neighbour := ann
	neighbour.From = netip.MustParseAddr("2001:db8::2") // the same /64
	if g.Try(neighbour) == nil {
		t.Error("another address of the same network is let in")
	}
	other := ann
	other.Name = "bob"
	if err := g.Try(other); err != nil {
		t.Errorf("somebody else: %v", err)
	}
	g.Failed(other, errors.New("no password yet")) // no wrong password: it does not count
	for range failuresOfAddress {
		g.Failed(Visit{Listener: "x", Name: "many", From: from}, ErrAuthentication)
	}
	if err := g.Try(other); err != nil {
		t.Errorf("after the failures of another name: %v", err)
	}
	if g.Failed(other, ErrAuthentication); g.Try(other) == nil {
		t.Error("an address with many failures has a second try of a name")
	}
	if err := g.Try(Visit{Listener: "x", Name: "ann", From: netip.MustParseAddr("192.0.2.1")}); err != nil {
		t.Errorf("from elsewhere: %v", err)
	}
}

// BenchmarkSpend is what the limits add to a statement: none is set, then both.
func BenchmarkSpend(b *testing.B) {
	from := netip.MustParseAddr("127.0.0.1")
	for name, limits := range map[string]Limits{"none": {}, "both": {User: 1e9, Address: 1e9}} {
		b.Run(name, func(b *testing.B) {
			p := &fixed{}
			g := NewGate(NewStore(p), nil)
			g.SetLimits(limits)
			for b.Loop() {
				if g.SpendAddress("x", from) != nil || g.SpendUser("x", Bootstrap) != nil {
					b.Fatal("refused")
				}
			}
		})
	}
}

// fixed is a PropertyStore that gives the same Properties each time, as a log does.
type fixed struct {
	properties
	none log.Properties
}

func (f *fixed) Properties() *log.Properties { return &f.none }
