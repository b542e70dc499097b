package node

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/node/mode"
)

const (
	// AuditTopic holds access.Event as JSON, each under its role's name.
	AuditTopic = "__audit"
	// auditRetention is the retention.ms of AuditTopic.
	auditRetention = 365 * 24 * time.Hour
	// maxPendingAudits bounds the events that wait for the disk; auditBatch is how many are written at once.
	maxPendingAudits = 10_000
	auditBatch       = 1000
	// auditWait is how long a client's answer waits for its event to be stored.
	auditWait = 3 * time.Second
	// auditTimeout is how long a batch waits for the disk or for a leader. auditShutdownTimeout is how long it waits once the node is stopping.
	auditTimeout         = 30 * time.Second
	auditShutdownTimeout = 3 * time.Second
)

// pendingAudit is an event that waits for writeAudit, which closes done once the event is in AuditTopic or in the server's log.
type pendingAudit struct {
	access.Event
	done chan struct{}
}

// audit queues an event for writeAudit, and waits until it is stored, so that no crash loses the event of what a client was told. While the
// log takes no events, as without a leader, only the first one waits, and all go to the server's log at once.
func (n *Node) audit(e access.Event) {
	pending := pendingAudit{e, make(chan struct{})}
	select {
	case n.auditQueue <- pending:
	default:
		n.logEvent(e)
		return
	}
	if log.Recovering(n.recovered) != nil {
		return
	}
	if _, exists := n.Log.Topic(AuditTopic); !exists { // Its creation needs the catalog's lock, which the caller may hold.
		return
	}
	if !n.isAuditStalled.Load() {
		select {
		case <-pending.done:
			return
		case <-time.After(auditWait):
			n.isAuditStalled.Store(true)
		}
	}
	n.logEvent(e)
}

func (n *Node) logEvent(e access.Event) {
	n.slog.Warn("an event may be missing in "+AuditTopic, "kind", e.Kind, "role", e.Role, "address", e.Address, "detail", e.Detail)
}

// writeAudit writes events to AuditTopic until ctx ends, and then writes the events that are still queued.
func (n *Node) writeAudit(ctx context.Context) error {
	select {
	case <-n.recovered:
	case <-ctx.Done():
	}
	// A node without a leader must not take long to stop.
	grace, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(auditShutdownTimeout, giveUp) })()
	for {
		var list []pendingAudit
		select {
		case e := <-n.auditQueue:
			list = append(list, e)
		case <-ctx.Done():
		}
		for len(list) < auditBatch && len(n.auditQueue) > 0 {
			list = append(list, <-n.auditQueue)
		}
		if len(list) == 0 {
			return ctx.Err()
		}
		writing, cancel := context.WithTimeout(grace, auditTimeout)
		err := log.Recovering(n.recovered)
		if err == nil {
			err = n.appendAudit(writing, list)
		}
		cancel()
		if err == nil {
			n.isAuditStalled.Store(false)
		} else if !errors.Is(err, mode.ErrNoPeers) {
			n.slog.Error("events are missing in "+AuditTopic, "events", len(list), "error", err)
		}
		for _, e := range list {
			if err != nil {
				n.logEvent(e.Event)
			}
			close(e.done)
		}
	}
}

func (n *Node) appendAudit(ctx context.Context, list []pendingAudit) error {
	var b record.Builder
	for _, e := range list {
		value, err := json.Marshal(e.Event)
		if err != nil {
			return err
		}
		b.Add(e.At.UnixMilli(), []byte(e.Role), value)
	}
	batch, err := b.Build()
	if err != nil {
		return err
	}
	return n.appendOwn(ctx, AuditTopic, batch)
}

// auditStatement records an audit event for a session's statement.
func (n *Node) auditStatement(kind, user, remote, statement string) {
	e := access.Event{Kind: kind, Role: user, Detail: statement}
	if a, err := netip.ParseAddrPort(remote); err == nil {
		e.Address = a.Addr().Unmap().String()
	}
	n.gate.Note(e)
}
