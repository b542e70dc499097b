package raftmember

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
)

const (
	// producerPatience is more than the time for which Kafka's clients wait for an answer by default: 30 seconds in Java, and 60 in librdkafka.
	producerPatience = 65 * time.Second
	// pingMethod has an empty answer. An earlier release answers with an error, which serves as well.
	pingMethod   = "ping"
	pingPatience = time.Second
	pingEvery    = 250 * time.Millisecond
)

// awaitFormerLeader holds watermarks back while the former leader hangs, so that it neither answers nor refuses a call. Its producers learn
// of the failover only when their requests time out, and the records that they then send again must not count as late.
func (r *raftMember) awaitFormerLeader(ctx context.Context) {
	former := r.TakeFormerLeader()
	if former == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, producerPatience)
	defer cancel()
	defer r.BeginWait(ctx)()
	for waits := true; waits; waits = clock.Sleep(ctx, pingEvery) {
		if r.responds(ctx, former) {
			return
		}
	}
}

// responds reports whether a member answers or refuses two calls. The first may end only because this node gives its connection up.
func (r *raftMember) responds(ctx context.Context, m *log.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, pingPatience)
	defer cancel()
	deadline, _ := ctx.Deadline()
	for range 2 {
		_, err := r.set.Peers.Call(ctx, m.Addresses.Cluster, pingMethod, nil)
		if !time.Now().Before(deadline) || errors.Is(err, syscall.EHOSTUNREACH) {
			return false
		}
	}
	return true
}
