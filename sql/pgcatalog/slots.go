package pgcatalog

import (
	"net/netip"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

// Replicating is a Session that knows the replication slots.
type Replicating interface {
	Slots() []Slot
}

// Slot is the state of a replication slot.
type Slot struct {
	Name      string
	Database  delta.RelationID
	Temporary bool
	// PID is the session that has the slot, or 0.
	PID int32
	// Confirmed is how far the subscriber has stored the changes. The history after Kept is held for it.
	Confirmed, Kept sql.LSN
	// Status is reserved, unreserved or lost.
	Status string
	// Stream is nil unless changes are being sent.
	Stream *SlotStream
}

// SlotStream is the progress of a subscriber that is connected.
type SlotStream struct {
	sql.Feedback
	Sent       sql.LSN
	IsCaughtUp bool
	// WriteLag, FlushLag and ReplayLag are the ages of the oldest transactions that were sent and are not written, flushed and applied.
	WriteLag, FlushLag, ReplayLag time.Duration
}

func lsn(l sql.LSN) row.Value { return row.NewLSN(uint64(l)) }

func (c *scan) slots() []Slot {
	if s, ok := c.session.(Replicating); ok {
		return s.Slots()
	}
	return nil
}

func pgReplicationSlots(c *scan) {
	for _, s := range c.slots() {
		f := fields{"slot_name": text(s.Name), "plugin": text("pgoutput"), "slot_type": text("logical"), "datoid": num(s.Database),
			"temporary": boolean(s.Temporary), "active": boolean(s.PID != 0), "confirmed_flush_lsn": lsn(s.Confirmed),
			"wal_status": text(s.Status), "two_phase": boolean(false)}
		if database, ok := c.snapshot.DatabaseByID(s.Database); ok {
			f["database"] = text(database.Name)
		}
		if s.PID != 0 {
			f["active_pid"] = num(s.PID)
		}
		if s.Status != "lost" {
			f["restart_lsn"] = lsn(s.Kept)
		}
		c.add(f)
	}
}

// addWalsenders adds the connected subscribers to pg_stat_replication.
func (c *scan) addWalsenders() {
	sessions := c.session.Activities()
	for _, s := range c.slots() {
		i := slices.IndexFunc(sessions, func(a Activity) bool { return a.PID == s.PID })
		if s.Stream == nil || i < 0 {
			continue
		}
		a := sessions[i]
		f := fields{"pid": num(a.PID), "usesysid": num(a.Role), "usename": text(c.roles().Name(a.Role)), "application_name": text(a.Application)}
		if c.who().SeesStatistics(c.roles().ByOID(a.Role)) {
			if remote, err := netip.ParseAddrPort(a.Remote); err == nil {
				f["client_addr"], f["client_port"] = address(remote.Addr().String()), num(int(remote.Port()))
			}
			f["backend_start"] = instant(a.Started)
			s.Stream.addProgress(f)
		}
		c.add(f)
	}
}

func (s *SlotStream) addProgress(f fields) {
	f["state"], f["sent_lsn"], f["sync_state"], f["sync_priority"] = text("catchup"), lsn(s.Sent), text("async"), num(0)
	if s.IsCaughtUp {
		f["state"] = text("streaming")
	}
	if s.Received.IsZero() {
		return
	}
	f["write_lsn"], f["flush_lsn"], f["replay_lsn"], f["reply_time"] = lsn(s.Written), lsn(s.Flushed), lsn(s.Applied), instant(s.Received)
	for name, lag := range map[string]time.Duration{"write_lag": s.WriteLag, "flush_lag": s.FlushLag, "replay_lag": s.ReplayLag} {
		f[name] = row.NewInterval(0, 0, lag.Microseconds())
	}
}
