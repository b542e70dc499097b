package pgcatalog

import (
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

// subscriptionColumns defines miracledb_subscriptions in the form of columns.txt.
const subscriptionColumns = `15920 pg_catalog.miracledb_subscriptions v
 subscription name
 state text
 table_schema name
 table_name name
 table_state text
 rows_copied bigint
 rows_left bigint
 lag_bytes bigint
 lag_seconds double precision
 retained_bytes bigint
 durable_lsn pg_lsn
 alarm text
 error text
 hint text
 table_differs boolean
`

// Subscribed is a Session that knows what subscriptions are doing.
type Subscribed interface {
	SubscriptionStatus(id delta.RelationID) SubscriptionStatus
}

// SubscriptionStatus is what a subscription is doing.
type SubscriptionStatus struct {
	// State is disabled, connecting, streaming or error.
	State string
	// Received and Durable are LSNs of the source.
	Received, Durable string
	// Sent and Receipt are the times of the newest message; Reported is when the source was last told Durable.
	Sent, Receipt, Reported time.Time
	// LagBytes is the source's WAL beyond Durable, RetainedBytes the WAL that the slot keeps.
	LagBytes, RetainedBytes int64
	Lag                     time.Duration
	Alarm, Error, Hint      string
	Tables                  []SubscribedTable
}

// SubscribedTable is how far the copy of one table is.
type SubscribedTable struct {
	Topic log.TopicID
	// State is waiting, copying or ready.
	State string
	// Left is an estimate.
	Copied, Left int64
	// Alarm says why the table may differ from its source.
	Alarm string
}

func (c *scan) subscriptionStatus(id delta.RelationID) SubscriptionStatus {
	if s, ok := c.session.(Subscribed); ok {
		return s.SubscriptionStatus(id)
	}
	return SubscriptionStatus{}
}

func pgSubscription(c *scan) {
	for _, s := range c.snapshot.Subscriptions() {
		f := fields{"oid": num(s.ID), "subdbid": num(s.Database), "subskiplsn": row.NewLSN(0), "subname": text(s.Name),
			"subowner": num(c.snapshot.SubscriptionOwner(s)), "subenabled": boolean(s.Enabled), "substream": boolean(s.Streaming),
			"subtwophasestate": char('d'), "subdisableonerr": boolean(s.DisableOnError), "subslotname": some(s.Slot),
			"subsynccommit": text("on"), "subpublications": texts(s.Publications)}
		if c.session.Subject().Super {
			f["subconninfo"] = text(s.Connection)
		}
		c.add(f)
	}
}

func pgSubscriptionRel(c *scan) {
	states := map[string]byte{"waiting": 'i', "copying": 'd', "ready": 'r'}
	for _, s := range c.snapshot.Subscriptions() {
		for _, t := range c.subscriptionStatus(s.ID).Tables {
			if rel, ok := c.snapshot.ByTopic(t.Topic); ok && rel.Database == c.snapshot.Within() {
				c.add(fields{"srsubid": num(s.ID), "srrelid": num(rel.OID()), "srsubstate": char(states[t.State])})
			}
		}
	}
}

func pgStatSubscription(c *scan) {
	for _, s := range c.snapshot.Subscriptions() {
		f := fields{"subid": num(s.ID), "subname": text(s.Name)}
		if st := c.subscriptionStatus(s.ID); st.State == "streaming" {
			// Monitors take a NULL pid for a worker that is down. A worker is no session, so its number is one that no session has.
			f["pid"] = num(-int64(s.ID))
			f["received_lsn"], f["latest_end_lsn"] = parsed(row.LSN, st.Received), parsed(row.LSN, st.Durable)
			f["last_msg_send_time"], f["last_msg_receipt_time"], f["latest_end_time"] = instant(st.Sent), instant(st.Receipt), instant(st.Reported)
		}
		c.add(f)
	}
}

// miracledbSubscriptions has a row for each table of the database's subscriptions, and one for a subscription without tables.
func miracledbSubscriptions(c *scan) {
	for _, s := range c.snapshot.Subscriptions() {
		if own, _ := c.snapshot.Subscription(s.Name); own != s {
			continue
		}
		st := c.subscriptionStatus(s.ID)
		f := fields{"subscription": text(s.Name), "state": text(st.State), "durable_lsn": some(st.Durable),
			"lag_bytes": num(st.LagBytes), "lag_seconds": row.NewFloat(st.Lag.Seconds()), "retained_bytes": num(st.RetainedBytes)}
		if c.session.Subject().Super { // these name hosts and roles of the source
			f["alarm"], f["error"], f["hint"] = some(st.Alarm), some(st.Error), some(st.Hint)
		}
		before := len(c.out)
		for _, t := range st.Tables {
			if rel, ok := c.snapshot.ByTopic(t.Topic); ok {
				f["table_schema"], f["table_name"], f["table_state"] = text(rel.Schema), text(rel.Name), text(t.State)
				f["rows_copied"], f["rows_left"] = num(t.Copied), num(t.Left)
				f["table_differs"] = boolean(t.Alarm != "")
				if c.session.Subject().Super {
					f["alarm"] = some(strings.TrimSpace(st.Alarm + "\n" + t.Alarm))
				}
				c.add(f)
			}
		}
		if len(c.out) == before {
			c.add(f)
		}
	}
}
