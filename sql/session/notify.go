package session

import (
	"context"
	"slices"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

// This file implements LISTEN and NOTIFY. A transaction collects its LISTEN, UNLISTEN and NOTIFY commands, called signals, and they take
// effect when it commits. Notifications then pass in memory to the mailbox of each listening session. They are never written to the log.

const (
	// maxChannel and maxPayload are PostgreSQL's (NAMEDATALEN, NOTIFY_PAYLOAD_MAX_LENGTH): lengths must be below them.
	maxChannel = 64
	maxPayload = 8000
	// maxWaiting bounds the undelivered notifications of one listener, which may be in a long transaction.
	maxWaiting = 64 * limit.MiB
)

// exchange hands notifications from the sessions that commit them to those that listen.
type exchange struct {
	mu struct {
		sync.Mutex
		listeners map[channelKey][]*mailbox
	}
}

// channelKey identifies a channel. As in PostgreSQL, each database has its own channels.
type channelKey struct {
	database delta.RelationID
	name     string
}

// mailbox has the undelivered notifications of one listening session.
type mailbox struct {
	waiting []sql.Notification // guarded by the exchange
	size    int
	wake    chan struct{} // receives a value when a notification arrives
}

// signals are a session's part in LISTEN and NOTIFY.
type signals struct {
	box *mailbox // nil until the first LISTEN
	// channels are those that the session listens to.
	channels []string
	// pending is what the transaction has asked for: it happens at its commit.
	pending []signal
	marks   []signalMark
	// notified has the notifications among pending.
	notified map[signal]bool
	// bytes is the memory of pending.
	bytes limit.Bytes
}

// signal is one LISTEN, UNLISTEN or NOTIFY of a transaction.
type signal struct {
	kind          signalKind
	channel, text string
}

func (x signal) bytes() limit.Bytes { return limit.Bytes(len(x.channel) + len(x.text) + 40) }

type signalKind uint8

const (
	notify signalKind = iota
	listen
	unlisten
)

type signalMark struct {
	name    string
	pending int
}

// notify implements NOTIFY and pg_notify(). Equal notifications of one transaction are sent once.
func (s *Session) notify(channel, payload string) error {
	switch {
	case s.db.o.Standby:
		return s.db.refuseOnStandby("NOTIFY")
	case channel == "":
		return errs.SQL(codes.InvalidParameterValue, "channel name cannot be empty")
	case len(channel) >= maxChannel:
		return errs.SQL(codes.InvalidParameterValue, "channel name too long")
	case len(payload) >= maxPayload:
		return errs.SQL(codes.InvalidParameterValue, "payload string too long")
	case s.signals.bytes > maxWaiting && len(s.signals.pending) > 0:
		return errs.SQL(codes.ProgramLimitExceeded, "the notifications of the transaction need more than %v", maxWaiting).WithHint("Commit in parts.")
	}
	s.queueSignal(signal{notify, channel, payload})
	return nil
}

// queueSignal queues a LISTEN, UNLISTEN or NOTIFY until the commit.
func (s *Session) queueSignal(x signal) {
	s.begin()
	g := &s.signals
	if x.kind == notify {
		if g.notified[x] {
			return
		}
		if g.notified == nil {
			g.notified = map[signal]bool{}
		}
		g.notified[x] = true
	}
	if len(g.pending) == 0 {
		g.bytes = 0
	}
	g.pending, g.bytes = append(g.pending, x), g.bytes+x.bytes()
}

// savepoint, release and rollbackTo apply the savepoints of the transaction to its queued LISTEN, UNLISTEN and NOTIFY commands.
func (g *signals) savepoint(name string) {
	g.marks = append(g.marks, signalMark{name, len(g.pending)})
}

func (g *signals) release(name string) {
	if i := g.marked(name); i >= 0 {
		g.marks = g.marks[:i]
	}
}

func (g *signals) rollbackTo(name string) {
	if i := g.marked(name); i >= 0 {
		for _, x := range g.pending[g.marks[i].pending:] {
			delete(g.notified, x)
			g.bytes -= x.bytes()
		}
		g.pending = g.pending[:g.marks[i].pending]
		g.marks = g.marks[:i+1]
	}
}

func (g *signals) marked(name string) int {
	for i := len(g.marks) - 1; i >= 0; i-- {
		if g.marks[i].name == name {
			return i
		}
	}
	return -1
}

// admitSignals is called before the commit. It fails if the mailbox of a listener that would be notified is full.
func (s *Session) admitSignals() error {
	if len(s.signals.pending) == 0 {
		return nil
	}
	e := &s.db.exchange
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, x := range s.signals.pending {
		for _, box := range e.mu.listeners[channelKey{s.database, x.channel}] {
			if x.kind == notify && box.size > int(maxWaiting) {
				return errs.SQL(codes.ProgramLimitExceeded, "too many notifications in the NOTIFY queue").
					WithDetail("A session that listens to %q has been in a transaction for a long time.", x.channel)
			}
		}
	}
	return nil
}

// sendSignals performs the LISTEN, UNLISTEN and NOTIFY commands of a transaction that has committed.
func (s *Session) sendSignals() {
	g, e := &s.signals, &s.db.exchange
	if len(g.pending) == 0 {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, x := range g.pending {
		switch x.kind {
		case listen:
			if slices.Contains(g.channels, x.channel) {
				continue
			}
			if g.box == nil {
				g.box = &mailbox{wake: make(chan struct{}, 1)}
			}
			if e.mu.listeners == nil {
				e.mu.listeners = map[channelKey][]*mailbox{}
			}
			g.channels = append(g.channels, x.channel)
			key := channelKey{s.database, x.channel}
			e.mu.listeners[key] = append(e.mu.listeners[key], g.box)
		case unlisten:
			e.leave(g, s.database, x.channel)
		}
	}
	for _, x := range g.pending {
		if x.kind != notify {
			continue
		}
		for _, box := range e.mu.listeners[channelKey{s.database, x.channel}] {
			box.waiting = append(box.waiting, sql.Notification{PID: s.pid, Channel: x.channel, Payload: x.text})
			box.size += len(x.channel) + len(x.text) + 64
			select {
			case box.wake <- struct{}{}:
			default:
			}
		}
	}
}

// leave ends listening to a channel, or to all. The caller holds the mutex.
func (e *exchange) leave(g *signals, database delta.RelationID, channel string) {
	g.channels = slices.DeleteFunc(g.channels, func(c string) bool {
		if channel != "" && c != channel {
			return false
		}
		key := channelKey{database, c}
		e.mu.listeners[key] = slices.DeleteFunc(e.mu.listeners[key], func(b *mailbox) bool { return b == g.box })
		if len(e.mu.listeners[key]) == 0 {
			delete(e.mu.listeners, key)
		}
		return true
	})
}

// stopListening is UNLISTEN * without a transaction.
func (s *Session) stopListening() {
	s.db.exchange.mu.Lock()
	defer s.db.exchange.mu.Unlock()
	s.db.exchange.leave(&s.signals, s.database, "")
}

// Notifications returns the notifications that have arrived since the last call. It returns none in a transaction block.
func (s *Session) Notifications() []sql.Notification {
	if s.signals.box == nil || s.block {
		return nil
	}
	s.db.exchange.mu.Lock()
	defer s.db.exchange.mu.Unlock()
	box := s.signals.box
	list := box.waiting
	box.waiting, box.size = nil, 0
	return list
}

// Notified returns a channel that receives a value when notifications have arrived, or nil if the session has never listened.
func (s *Session) Notified() <-chan struct{} {
	if s.signals.box == nil {
		return nil
	}
	return s.signals.box.wake
}

// listeningChannels is pg_listening_channels().
func (s *Session) listeningChannels() row.Value {
	list := make([]row.Value, len(s.signals.channels))
	for i, c := range s.signals.channels {
		list[i] = row.NewRecord(row.Row{row.NewText(c)})
	}
	return row.NewList(list)
}

// listenTo is LISTEN and UNLISTEN.
func (s *Session) listenTo(_ context.Context, channel string, stop bool) error {
	kind := listen
	if stop {
		kind = unlisten
	} else if err := s.db.refuseOnStandby("LISTEN"); err != nil {
		return err
	}
	s.queueSignal(signal{kind: kind, channel: channel})
	return nil
}
