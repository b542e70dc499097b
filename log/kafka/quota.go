package kafka

import (
	"context"
	"encoding/binary"
	"strings"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log/access"
)

// Quotas are measured as Kafka does it: over quotaWindows windows of a second, of which the last is under way.
const (
	quotaWindows = 11
	quotaWindow  = time.Second
	// maxThrottle bounds how long a client is not listened to; maxRates how many rates are remembered.
	maxThrottle = 30 * time.Second
	maxRates    = 100_000
	// maxBusyThrottle bounds it for time of the server, as in Kafka: members of groups who were silent for longer would lose their place.
	maxBusyThrottle = quotaWindow
)

// waiting are the keys whose answer waits for others or for the disk: the wait is no time of the server's.
var waiting = map[int16]bool{produceKey: true, fetchKey: true, 11: true, 14: true, 68: true, 76: true, shareFetchKey: true, 79: true}

// rates are what clients with quotas have used.
type rates struct {
	mu struct {
		sync.Mutex
		of map[rateOf]*rate
	}
}

// rateOf is a quota and who shares it.
type rateOf struct {
	key    string
	shared access.QuotaEntity
}

// rate is what was used in each of the last windows.
type rate struct {
	used  [quotaWindows]float64
	until int64 // the newest window, in windows since 1970
}

// charge adds to a rate and gives for how long to wait until it is within its limit again.
func (r *rates) charge(of rateOf, used, limit float64, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.of == nil {
		r.mu.of = map[rateOf]*rate{}
	}
	one := r.mu.of[of]
	if one == nil {
		if len(r.mu.of) >= maxRates {
			clear(r.mu.of) // every quota starts over, which penalizes no client
		}
		one = &rate{}
		r.mu.of[of] = one
	}
	return one.charge(used, limit, now)
}

func (r *rate) charge(used, limit float64, now time.Time) time.Duration {
	window := now.UnixNano() / int64(quotaWindow)
	if window < r.until-1 { // by one, two who ask at once may differ
		*r = rate{} // the clock was put back: what was used would count until it is there again
	}
	for w := max(r.until+1, window-quotaWindows+1); w <= window; w++ {
		r.used[w%quotaWindows] = 0
	}
	r.until = max(r.until, window)
	r.used[r.until%quotaWindows] += used
	sum := 0.0
	for _, u := range r.used {
		sum += u
	}
	// The windows before the present one count whole, so that a client that has just come may use what it has not used.
	elapsed := ((quotaWindows-1)*quotaWindow + time.Duration(now.UnixNano()%int64(quotaWindow))).Seconds()
	over := sum - limit*elapsed
	if over <= 0 {
		return 0
	}
	return time.Duration(min(maxThrottle.Seconds(), over/limit) * float64(time.Second))
}

// throttle charges what a request has used, bytes of answer included, and gives for how long its client is not to be
// listened to: the longest that any of its quotas asks for. A Produce is charged when it has come, others when they are answered.
func (s *Server) throttle(r *request, sent int) (wait time.Duration) {
	users := s.access.Current()
	user := strings.TrimPrefix(string(r.principal), "User:")
	if r.key != apiVersionsKey && r.key != saslHandshakeKey && r.key != saslAuthenticateKey {
		wait = s.charge(r, user)
	}
	if len(users.Quotas()) == 0 || r.bare {
		return wait
	}
	now := s.options.Clock.Now()
	charge := func(key string, used, unit float64, longest time.Duration) {
		if limit, shared, ok := users.Quota(key, user, r.clientID); ok {
			wait = max(wait, min(longest, s.rates.charge(rateOf{key, shared}, used, limit*unit, now)))
		}
	}
	switch r.key {
	case produceKey:
		charge(access.ProducerByteRate, float64(len(r.body)), 1, maxThrottle)
	case fetchKey, shareFetchKey:
		charge(access.ConsumerByteRate, float64(sent), 1, maxThrottle)
	case apiVersionsKey, saslHandshakeKey, saslAuthenticateKey:
		return 0
	}
	charge(access.RequestPercentage, r.busy.Seconds(), 0.01, maxBusyThrottle)
	return wait.Truncate(time.Millisecond)
}

// charge counts a request against the rates of its user and address, which all protocols share.
func (s *Server) charge(r *request, user string) time.Duration {
	if s.options.Gate == nil || r.bare {
		return 0
	}
	if r.principal == access.Anonymous {
		user = access.Bootstrap
	}
	return min(maxBusyThrottle, s.options.Gate.Charge(Door, user, access.AddressOf(r.conn.net.RemoteAddr()))).Truncate(time.Millisecond)
}

// tell writes the time into an answer.
func (a *answer) tell(wait time.Duration) {
	if a.body != nil {
		binary.BigEndian.PutUint32(a.body[0].own, uint32(wait.Milliseconds())) // a fetch's begins with it
	} else if t, ok := a.response.(interface{ SetThrottle(int32) }); ok {
		t.SetThrottle(int32(wait.Milliseconds()))
	}
}

// mute has the client not listened to for some time, after it was answered (KIP-219).
func (c *conn) mute(wait time.Duration) {
	until := clock.System{}.Now().Add(wait)
	c.muted.Store(&until)
}

// unmuted waits until the client is listened to again.
func (c *conn) unmuted(ctx context.Context) {
	if until := c.muted.Load(); until != nil {
		c.pause(ctx, until.Sub(clock.System{}.Now()))
	}
}

func (c *conn) pause(ctx context.Context, wait time.Duration) {
	if wait <= 0 {
		return
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-c.server.stopping:
	}
}
