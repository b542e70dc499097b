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

// This file implements LISTEN and NOTIFY. A transaction collects its LISTEN, UNLISTEN and NOTIFY commands, and they take
// effect when it commits. Notifications then pass in memory to the mailbox of each listening session. They are never written to the log.

const (
	// maxChannel and maxPayload are PostgreSQL's NAMEDATALEN and NOTIFY_PAYLOAD_MAX_LENGTH. A channel name and a payload must be shorter, in bytes.
	maxChannel = 64
	maxPayload = 8000
	// maxNotifyBytes bounds the undelivered notifications of one listening session, which receives none during a transaction block. It also
	// bounds the notifications that one transaction queues.
	maxNotifyBytes = 64 * limit.MiB
)

// notifyHub hands notifications from the sessions that commit them to those that listen.
type notifyHub struct {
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
	waiting []sql.Notification // guarded by notifyHub.mu
	size    int
	wake    chan struct{} // receives a value when a notification arrives
}

// notifyState is the LISTEN and NOTIFY state of one session.
type notifyState struct {
	box *mailbox // nil until the first LISTEN
	// channels are those that the session listens to.
	channels []string
	// pending has the transaction's LISTEN, UNLISTEN and NOTIFY commands, which take effect at its commit.
	pending    []notifyCommand
	savepoints []notifySavepoint
	// notified is the set of the NOTIFY commands in pending, so that a duplicate is queued only once.
	notified map[notifyCommand]bool
	// bytes is the approximate size of the commands in pending.
	bytes limit.Bytes
}

// notifyCommand is one LISTEN, UNLISTEN or NOTIFY of a transaction.
type notifyCommand struct {
	kind          notifyCommandKind
	channel, text string
}

// bytes returns the approximate memory of a command, with 40 bytes for the struct itself.
func (x notifyCommand) bytes() limit.Bytes { return limit.Bytes(len(x.channel) + len(x.text) + 40) }

type notifyCommandKind uint8

const (
	notify notifyCommandKind = iota
	listen
	unlisten
)

type notifySavepoint struct {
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
	case s.notifyState.bytes > maxNotifyBytes && len(s.notifyState.pending) > 0:
		return errs.SQL(codes.ProgramLimitExceeded, "the notifications of the transaction need more than %v", maxNotifyBytes).WithHint("Commit in parts.")
	}
	s.queueNotifyCommand(notifyCommand{notify, channel, payload})
	return nil
}

// queueNotifyCommand queues a LISTEN, UNLISTEN or NOTIFY until the commit.
func (s *Session) queueNotifyCommand(x notifyCommand) {
	s.begin()
	g := &s.notifyState
	if x.kind == notify {
		if g.notified[x] {
			return
		}
		if g.notified == nil {
			g.notified = map[notifyCommand]bool{}
		}
		g.notified[x] = true
	}
	// The first command of a transaction resets the size that an earlier transaction has left behind.
	if len(g.pending) == 0 {
		g.bytes = 0
	}
	g.pending, g.bytes = append(g.pending, x), g.bytes+x.bytes()
}

// savepoint, release and rollbackTo apply the savepoints of the transaction to its queued LISTEN, UNLISTEN and NOTIFY commands.
func (g *notifyState) savepoint(name string) {
	g.savepoints = append(g.savepoints, notifySavepoint{name, len(g.pending)})
}

func (g *notifyState) release(name string) {
	if i := g.findSavepoint(name); i >= 0 {
		g.savepoints = g.savepoints[:i]
	}
}

func (g *notifyState) rollbackTo(name string) {
	if i := g.findSavepoint(name); i >= 0 {
		for _, x := range g.pending[g.savepoints[i].pending:] {
			delete(g.notified, x)
			g.bytes -= x.bytes()
		}
		g.pending = g.pending[:g.savepoints[i].pending]
		g.savepoints = g.savepoints[:i+1]
	}
}

func (g *notifyState) findSavepoint(name string) int {
	for i := len(g.savepoints) - 1; i >= 0; i-- {
		if g.savepoints[i].name == name {
			return i
		}
	}
	return -1
}

// checkMailboxes is called before the commit. It fails if the mailbox of a listener that would be notified is full.
func (s *Session) checkMailboxes() error {
	if len(s.notifyState.pending) == 0 {
		return nil
	}
	e := &s.db.notifyHub
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, x := range s.notifyState.pending {
		for _, box := range e.mu.listeners[channelKey{s.database, x.channel}] {
			if x.kind == notify && box.size > int(maxNotifyBytes) {
				return errs.SQL(codes.ProgramLimitExceeded, "too many notifications in the NOTIFY queue").
					WithDetail("A session that listens to %q has been in a transaction for a long time.", x.channel)
			}
		}
	}
	return nil
}

// runNotifyCommands performs the LISTEN, UNLISTEN and NOTIFY commands of a transaction that has committed.
func (s *Session) runNotifyCommands() {
	g, e := &s.notifyState, &s.db.notifyHub
	if len(g.pending) == 0 {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	// As in PostgreSQL, LISTEN and UNLISTEN take effect first, so a session also gets the notifications of the transaction in which it listens.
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
			// The 64 bytes are an allowance for the Notification struct.
			box.size += len(x.channel) + len(x.text) + 64
			select {
			case box.wake <- struct{}{}:
			default:
			}
		}
	}
}

// leave stops a session from listening to a channel, or to all channels if channel is "". The caller holds e.mu.
func (e *notifyHub) leave(g *notifyState, database delta.RelationID, channel string) {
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

// stopListening stops listening to all channels at once, without waiting for a commit.
func (s *Session) stopListening() {
	s.db.notifyHub.mu.Lock()
	defer s.db.notifyHub.mu.Unlock()
	s.db.notifyHub.leave(&s.notifyState, s.database, "")
}

// Notifications returns the notifications that have arrived since the last call. As in PostgreSQL, none are delivered in a transaction block.
func (s *Session) Notifications() []sql.Notification {
	if s.notifyState.box == nil || s.inExplicitBlock {
		return nil
	}
	s.db.notifyHub.mu.Lock()
	defer s.db.notifyHub.mu.Unlock()
	box := s.notifyState.box
	list := box.waiting
	box.waiting, box.size = nil, 0
	return list
}

// Notified returns a channel that receives a value when notifications have arrived, or nil if the session has never listened.
func (s *Session) Notified() <-chan struct{} {
	if s.notifyState.box == nil {
		return nil
	}
	return s.notifyState.box.wake
}

// listeningChannels implements pg_listening_channels().
func (s *Session) listeningChannels() row.Value {
	list := make([]row.Value, len(s.notifyState.channels))
	for i, c := range s.notifyState.channels {
		list[i] = row.NewRecord(row.Row{row.NewText(c)})
	}
	return row.NewList(list)
}

// listenTo implements LISTEN, and UNLISTEN if stop is set. The command takes effect at the commit.
func (s *Session) listenTo(_ context.Context, channel string, stop bool) error {
	kind := listen
	if stop {
		kind = unlisten
	} else if err := s.db.refuseOnStandby("LISTEN"); err != nil {
		return err
	}
	s.queueNotifyCommand(notifyCommand{kind: kind, channel: channel})
	return nil
}
