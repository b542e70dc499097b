package ports

import (
	"net"
	"testing"
)

func TestPortsAreFreeAndNeverRepeat(t *testing.T) {
	seen := map[string]bool{}
	for range 600 { // so many random ports would repeat
		address, err := Address()
		if err != nil || seen[address] {
			t.Fatalf("%s: repeated: %v, error: %v", address, seen[address], err)
		}
		seen[address] = true
		listener, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		_ = listener.Close()
	}
}
