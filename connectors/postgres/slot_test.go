package postgres_test

import (
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node"
)

func newerPair(t *testing.T) *pair {
	t.Parallel()
	return pairWith(t, testenv.PostgresOf(t, testenv.NewerPostgresBin(t), logical...).DSN(), node.Config{})
}

func TestLostSlotOfADisabledSubscriptionIsAnAlarm(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source("ALTER SYSTEM SET max_slot_wal_keep_size = '16MB'", "SELECT pg_reload_conf()", "CREATE TABLE t (id int PRIMARY KEY)")
		p.subscribe()
		p.local("ALTER SUBSCRIPTION s DISABLE")
		for p.text(p.there, "SELECT wal_status FROM pg_replication_slots") != "lost" {
			p.source("SELECT pg_logical_emit_message(true, 'x', 'y'), pg_switch_wal()", "CHECKPOINT")
		}
		p.shows("alarm", "%has removed WAL%resync_table%")
	})
}

func TestPublicationThatIsNewerThanTheSlot(t *testing.T) {
	onEachVersion(t, func(p *pair) {
		p.source("CREATE TABLE t (id int PRIMARY KEY)", "SELECT pg_create_logical_replication_slot('s', 'pgoutput')", "INSERT INTO t VALUES (1)",
			"CREATE PUBLICATION p FOR TABLE t")
		p.local(p.create() + "WITH (create_slot = false, copy_data = false)")
		p.shows("hint", "%the publication is newer%")
	})
}

// The row filter makes the copy take longer than the timeout.
func TestTransactionTimeoutOfTheSource(t *testing.T) {
	p := newerPair(t)
	p.source("CREATE TABLE t (n int)", "INSERT INTO t SELECT generate_series(1, 20)", "CREATE PUBLICATION p FOR TABLE t WHERE (md5(repeat('x', 10000000 + n)) <> '')",
		"ALTER ROLE ALL SET transaction_timeout = '200ms'")
	p.local(p.create())
	p.ready()
	p.equal("t")
}
