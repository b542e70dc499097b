package kafka

import (
	"context"
	"encoding/binary"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log/access"
)

// This file enforces client quotas on produced bytes, fetched bytes and request time. As in Kafka, a client over its quota is throttled
// rather than refused: the response carries a throttle time, and the connection is not served for that long.

// Rates are measured as in Kafka, over quotaWindows windows of one second, of which the last is the current window.
const (
	quotaWindows = 11
	quotaWindow  = time.Second
	// maxThrottle bounds the time for which a client is throttled, and maxRates the number of rates that are tracked.
	maxThrottle = 30 * time.Second
	maxRates    = 100_000
	// maxBusyThrottle bounds the throttling for request time, as in Kafka. A longer pause could make a group member miss its heartbeats.
	maxBusyThrottle = quotaWindow
)

// blockingKeys are the API keys whose answers wait for other clients or for the disk. That wait does not count as request time.
var blockingKeys = map[int16]bool{
	produceKey:                         true,
	fetchKey:                           true,
	int16(kmsg.JoinGroup):              true,
	int16(kmsg.SyncGroup):              true,
	int16(kmsg.ConsumerGroupHeartbeat): true,
	int16(kmsg.ShareGroupHeartbeat):    true,
	shareFetchKey:                      true,
	int16(kmsg.ShareAcknowledge):       true,
}

// rates tracks the recent usage of the clients that have quotas.
type rates struct {
	mu struct {
		sync.Mutex
		of map[rateKey]*rate
	}
}

// rateKey identifies a rate by the kind of quota and the entity whose clients share it.
type rateKey struct {
	key    string
	shared access.QuotaEntity
}

// rate is what was used in each of the last windows.
type rate struct {
	used  [quotaWindows]float64
	until int64 // the newest window, in windows since 1970
}

// charge adds used to a rate, and returns how long the client must wait until the rate is within its limit again.
func (r *rates) charge(of rateKey, used, limit float64, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.of == nil {
		r.mu.of = map[rateKey]*rate{}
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
	if window < r.until-1 { // concurrent callers may be one window apart
		*r = rate{} // The clock was set back. The old usage would otherwise count until the clock has caught up.
	}
	for w := max(r.until+1, window-quotaWindows+1); w <= window; w++ { // used is a ring, in which new windows replace the oldest.
		r.used[w%quotaWindows] = 0
	}
	r.until = max(r.until, window)
	r.used[r.until%quotaWindows] += used
	sum := 0.0
	for _, u := range r.used {
		sum += u
	}
	// All earlier windows count as elapsed time, even for a new client, which may therefore begin with a burst.
	elapsed := ((quotaWindows-1)*quotaWindow + time.Duration(now.UnixNano()%int64(quotaWindow))).Seconds()
	over := sum - limit*elapsed
	if over <= 0 {
		return 0
	}
	return time.Duration(min(maxThrottle.Seconds(), over/limit) * float64(time.Second))
}

// throttle charges a request to its client's quotas, with sent as the size of the answer. It returns the longest pause that any quota
// requires. A Produce is charged on arrival, and any other request when it is answered.
func (s *Server) throttle(r *request, sent int) (wait time.Duration) {
	users := s.access.Current()
	user := strings.TrimPrefix(string(r.principal), "User:")
	if r.key != apiVersionsKey && r.key != saslHandshakeKey && r.key != saslAuthenticateKey {
		wait = s.charge(r, user)
	}
	if len(users.Quotas()) == 0 || r.isRawToken {
		return wait
	}
	now := s.options.Clock.Now()
	// unit converts a quota into the unit of used per second: 1 for bytes, and 0.01 for a percentage of time.
	charge := func(key string, used, unit float64, longest time.Duration) {
		if limit, shared, ok := users.Quota(key, user, r.clientID); ok {
			wait = max(wait, min(longest, s.rates.charge(rateKey{key, shared}, used, limit*unit, now)))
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
	if s.options.Gate == nil || r.isRawToken {
		return 0
	}
	if r.principal == access.Anonymous {
		user = access.Bootstrap
	}
	return min(maxBusyThrottle, s.options.Gate.Charge(ListenerName, user, access.AddressOf(r.conn.net.RemoteAddr()))).Truncate(time.Millisecond)
}

// setThrottle writes the throttle time into an answer.
func (a *answer) setThrottle(wait time.Duration) {
	if a.body != nil {
		binary.BigEndian.PutUint32(a.body[0].protocolBytes, uint32(wait.Milliseconds())) // it is the first field of a fetch response
	} else if t, ok := a.response.(interface{ SetThrottle(int32) }); ok {
		t.SetThrottle(int32(wait.Milliseconds()))
	}
}

// mute stops serving the client for some time after an answer (KIP-219).
func (c *conn) mute(wait time.Duration) {
	until := clock.System{}.Now().Add(wait)
	c.mutedUntil.Store(&until)
}

// waitUnmuted waits until the time set by mute has passed.
func (c *conn) waitUnmuted(ctx context.Context) {
	if until := c.mutedUntil.Load(); until != nil {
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
