package external

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Who cannot be reached may lead no more: the request is made again, of who leads now.
func TestRetryElsewhere(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	for _, c := range []struct {
		fault error
		calls int
	}{{refused, 2}, {kerr.NotLeaderForPartition, 2}, {kerr.InvalidRecord, 1}} {
		cl, calls := &cluster{}, 0
		cl.mu.leaders = map[string]map[int32]int32{"t": {0: 1}}
		err := cl.retry(t.Context(), func() error {
			if calls++; calls == 1 {
				return c.fault
			}
			return nil
		})
		if calls != c.calls || (err == nil) != (calls == 2) || err != nil && !errors.Is(err, c.fault) {
			t.Errorf("%v: %d calls, %v", c.fault, calls, err)
		}
		if calls == 2 && len(cl.mu.leaders) > 0 {
			t.Errorf("%v: who led is still asked", c.fault)
		}
	}
}
