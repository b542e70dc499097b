package pgcatalog

import (
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
)

// Leading is a Session that knows the followers of its node.
type Leading interface {
	// Standbys lists the reachable followers. It is empty unless the node leads.
	Standbys() []Standby
}

// Standby is a follower as of its last report.
type Standby struct {
	log.Member
	// Flushed is the end of its log, and Replayed the Position of its tables. FlushLag and ReplayLag are how far each is behind.
	Flushed, Replayed   log.Position
	FlushLag, ReplayLag time.Duration
	Reported            time.Time
}

func pgStatReplication(c *scan) {
	c.addWalsenders()
	leader, ok := c.session.(Leading)
	if !ok {
		return
	}
	for _, s := range leader.Standbys() {
		// A member is no session, so its pid is a number that no session has.
		f := fields{"pid": num(-int64(s.ID)), "usesysid": num(ownerOID), "application_name": text("member " + strconv.FormatUint(s.ID, 10))}
		owner := c.roles().ByOID(ownerOID)
		f["usename"] = text(owner.Name)
		if c.who().SeesStatistics(owner) {
			s.addProgress(f)
		}
		c.add(f)
	}
}

// addProgress adds the columns that need the privileges of pg_read_all_stats.
func (s Standby) addProgress(f fields) {
	host, port, _ := net.SplitHostPort(s.Addresses.Cluster)
	if _, err := netip.ParseAddr(host); err == nil {
		f["client_addr"] = address(host)
	} else {
		f["client_hostname"] = text(host)
	}
	portNumber, _ := strconv.Atoi(port)
	f["client_port"], f["reply_time"] = num(portNumber), instant(s.Reported)
	flushed, flushLag := lsn(sql.LSNOf(s.Flushed)), row.NewInterval(0, 0, s.FlushLag.Microseconds())
	f["sent_lsn"], f["write_lsn"], f["flush_lsn"], f["replay_lsn"] = flushed, flushed, flushed, lsn(sql.LSNOf(s.Replayed))
	f["write_lag"], f["flush_lag"], f["replay_lag"] = flushLag, flushLag, row.NewInterval(0, 0, s.ReplayLag.Microseconds())
	f["state"], f["sync_state"], f["sync_priority"] = text("streaming"), text("async"), num(0)
	if s.Voter {
		f["sync_state"], f["sync_priority"] = text("quorum"), num(1)
	} else if !s.Follow {
		f["state"] = text("catchup")
	}
}
