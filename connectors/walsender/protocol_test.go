package walsender_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// client reads a slot as a program does that is built on a driver.
type client struct {
	*pgconn.PgConn
	names map[uint32]string
	// end is that of the last transaction, and changes are the LSNs of its changes.
	end     pglogrepl.LSN
	changes []pglogrepl.LSN
}

func dial(t *testing.T, dsn, user string) (*client, error) {
	config, err := pgconn.ParseConfig(dsn + "&replication=database")
	if err != nil {
		t.Fatal(err)
	}
	config.User = user
	conn, err := pgconn.ConnectConfig(t.Context(), config)
	if err == nil {
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
	}
	return &client{PgConn: conn, names: map[uint32]string{}}, err
}

func connect(t *testing.T, server *nodetest.Server, user string) *client {
	t.Helper()
	c, err := dial(t, server.DSN(), user)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func stateOf(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return fmt.Sprint(err)
}

func (c *client) refused(t *testing.T, command, state string) {
	t.Helper()
	if _, err := c.Exec(t.Context(), command).ReadAll(); stateOf(err) != state {
		t.Errorf("%.200s: %v, want %s", command, err, state)
	}
}

func (c *client) start(t *testing.T, from pglogrepl.LSN) *client {
	t.Helper()
	o := pglogrepl.StartReplicationOptions{PluginArgs: []string{"proto_version '1'", `publication_names '"pub"'`}}
	if err := pglogrepl.StartReplication(t.Context(), c.PgConn, "s", from, o); err != nil {
		t.Fatal(err)
	}
	return c
}

// finish confirms an LSN, and ends the stream.
func (c *client) finish(t *testing.T, confirmed pglogrepl.LSN) {
	t.Helper()
	if err := pglogrepl.SendStandbyStatusUpdate(t.Context(), c.PgConn, pglogrepl.StandbyStatusUpdate{WALWritePosition: confirmed}); err != nil {
		t.Fatal(err)
	}
	if _, err := pglogrepl.SendStandbyCopyDone(t.Context(), c.PgConn); err != nil {
		t.Fatal(err)
	}
}

func tupleText(tuple *pglogrepl.TupleData) string {
	if tuple == nil {
		return ""
	}
	var values []string
	for _, c := range tuple.Columns {
		values = append(values, string(c.Data))
	}
	return "(" + strings.Join(values, ",") + ")"
}

// next returns the changes of the next transaction, or the state of the error that ends the stream.
func (c *client) next(t *testing.T) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var changes []string
	for c.changes = nil; ; {
		received, err := c.ReceiveMessage(ctx)
		if err != nil {
			return stateOf(err)
		}
		data, ok := received.(*pgproto3.CopyData)
		if !ok || data.Data[0] != pglogrepl.XLogDataByteID {
			continue
		}
		x, _ := pglogrepl.ParseXLogData(data.Data[1:])
		message, err := pglogrepl.Parse(x.WALData)
		if err != nil {
			t.Fatal(err)
		}
		add := func(format string, args ...any) {
			changes, c.changes = append(changes, fmt.Sprintf(format, args...)), append(c.changes, x.WALStart)
		}
		switch m := message.(type) {
		case *pglogrepl.RelationMessage:
			c.names[m.RelationID] = m.RelationName
		case *pglogrepl.InsertMessage:
			add("+%s%s", c.names[m.RelationID], tupleText(m.Tuple))
		case *pglogrepl.UpdateMessage:
			add("%s%s>%s", c.names[m.RelationID], tupleText(m.OldTuple), tupleText(m.NewTuple))
		case *pglogrepl.DeleteMessage:
			add("-%s%s", c.names[m.RelationID], tupleText(m.OldTuple))
		case *pglogrepl.TruncateMessage:
			add("truncate %s", c.names[m.RelationIDs[0]])
		case *pglogrepl.CommitMessage:
			c.end = m.TransactionEndLSN
			return strings.Join(changes, " ")
		}
	}
}

func (c *client) expect(t *testing.T, transactions ...string) {
	t.Helper()
	for _, want := range transactions {
		if got := c.next(t); got != want {
			t.Fatalf("got the transaction %q, want %q", got, want)
		}
	}
}

const createSlot = "SELECT pg_create_logical_replication_slot('s', 'pgoutput')"

func TestClientResumesWhereItHasConfirmed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	server := nodetest.StartOn(t, dir)
	db := server.Connect(t)
	nodetest.Exec(t, db, "CREATE TABLE t (id int PRIMARY KEY, v text UNIQUE)", "CREATE TABLE other (n int)", "CREATE PUBLICATION pub FOR TABLE t", "INSERT INTO t VALUES (0, 'old')", createSlot,
		"INSERT INTO t VALUES (1, 'a'), (2, 'b')", "INSERT INTO other VALUES (1)", "UPDATE t SET v = 'c' WHERE id = 1", "DELETE FROM t WHERE id = 2")
	c := connect(t, server, "miracledb").start(t, 0)
	c.expect(t, "+t(1,a) +t(2,b)")
	first := c.end
	if c.changes[0] >= c.changes[1] || c.changes[1] >= first {
		t.Errorf("the changes have the LSNs %v, and their transaction ends at %v", c.changes, first)
	}
	c.expect(t, "t>(1,c)")
	second, within := c.end, c.changes[0]
	connect(t, server, "miracledb").refused(t, "DROP_REPLICATION_SLOT s", "55006")
	c.finish(t, within) // That confirms only the transaction before.
	c.start(t, 0).expect(t, "t>(1,c)", "-t(2,)")
	c.finish(t, first)
	c.start(t, second+26).expect(t, "-t(2,)") // Some drivers add a message's length to its LSN.
	c.finish(t, second)

	nodetest.Exec(t, db, "ALTER TABLE t REPLICA IDENTITY FULL", "UPDATE t SET v = 'd' WHERE id = 1")
	server.Stop(t)
	server = nodetest.StartOn(t, dir)
	connect(t, server, "miracledb").start(t, 0).expect(t, "-t(2,b)", "t(1,c)>(1,d)")
}

func TestSlotExportsItsSnapshot(t *testing.T) {
	t.Parallel()
	server := nodetest.Start(t)
	db, c := server.Connect(t), connect(t, server, "miracledb")
	nodetest.Exec(t, db, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE PUBLICATION pub FOR ALL TABLES", "INSERT INTO t VALUES (1)")
	slot, err := pglogrepl.CreateReplicationSlot(t.Context(), c.PgConn, "s", "pgoutput", pglogrepl.CreateReplicationSlotOptions{Temporary: true})
	if err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, db, "INSERT INTO t VALUES (2)", "BEGIN ISOLATION LEVEL REPEATABLE READ", "SET TRANSACTION SNAPSHOT '"+slot.SnapshotName+"'")
	nodetest.Expect(t, db, "SELECT id FROM t", "1")
	nodetest.Exec(t, db, "COMMIT")
	c.start(t, 0).expect(t, "+t(2)")
	nodetest.Exec(t, db, "CREATE TABLE empty (n int)", "CREATE TABLE filled AS SELECT 7 AS n")
	c.expect(t, "+filled(7)")
	nodetest.Exec(t, db, "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots")
	c.expect(t, "57P01")
	nodetest.Eventually(t, db, "SELECT count(*) FROM pg_replication_slots", "0")
}

func TestBadCommandsAreRefused(t *testing.T) {
	t.Parallel()
	server := nodetest.Start(t)
	nodetest.Exec(t, server.Connect(t), "CREATE PUBLICATION pub", createSlot)
	c := connect(t, server, "miracledb")
	const start = "START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '1', "
	for command, state := range map[string]string{
		"CREATE_REPLICATION_SLOT s LOGICAL pgoutput":                                             "42710",
		`CREATE_REPLICATION_SLOT "A-b" LOGICAL pgoutput`:                                         "42602",
		"CREATE_REPLICATION_SLOT a LOGICAL wal2json":                                             "0A000",
		"CREATE_REPLICATION_SLOT a PHYSICAL":                                                     "0A000",
		"CREATE_REPLICATION_SLOT a LOGICAL pgoutput (TWO_PHASE)":                                 "0A000",
		"CREATE_REPLICATION_SLOT a LOGICAL pgoutput USE_SNAPSHOT":                                "25P01",
		"CREATE_REPLICATION_SLOT a LOGICAL pgoutput (SNAPSHOT 'nothing'":                         "42601",
		"CREATE_REPLICATION_SLOT '":                                                              "42601",
		"DROP_REPLICATION_SLOT a WAIT":                                                           "42704",
		"BASE_BACKUP":                                                                            "0A000",
		"START_REPLICATION 0/0":                                                                  "0A000",
		start + "binary 'on')":                                                                   "22023",
		start + "publication_names 'none')":                                                      "42704",
		start + "publication_names 'pub,')":                                                      "42602",
		start + "publication_names 'pub', origin 'none')":                                        "0A000",
		start + "publication_names '" + strings.Repeat("a,", 1<<20) + "')":                       "54000",
		"START_REPLICATION SLOT s LOGICAL FF/0 (proto_version '1', publication_names 'pub')":     "55000",
		"START_REPLICATION SLOT s LOGICAL never (proto_version '1', publication_names 'pub')":    "22P02",
		"START_REPLICATION SLOT absent LOGICAL 0/0 (proto_version '1', publication_names 'pub')": "42704",
	} {
		c.refused(t, command, state)
	}
	if system, err := pglogrepl.IdentifySystem(t.Context(), c.PgConn); err != nil || system.DBName != "miracledb" || system.XLogPos == 0 {
		t.Errorf("IDENTIFY_SYSTEM gives %+v, %v", system, err)
	}
}

func TestSubscriberReadsOnlyWhatItWasGiven(t *testing.T) {
	t.Parallel()
	server := nodetest.Start(t)
	db := server.Connect(t)
	nodetest.Exec(t, db, "CREATE TABLE t (id int PRIMARY KEY, v text)", "CREATE PUBLICATION pub FOR TABLE t", "CREATE ROLE ann LOGIN", createSlot,
		"INSERT INTO t VALUES (1, 'deleted'), (2, 'kept')", "DELETE FROM t WHERE id = 1")
	if _, err := dial(t, server.DSN(), "ann"); stateOf(err) != "42501" {
		t.Errorf("a role without REPLICATION connects: %v", err)
	}
	nodetest.Refused(t, db, "SET ROLE ann; SELECT pg_drop_replication_slot('s')", "42501")
	nodetest.Exec(t, db, "ALTER ROLE ann REPLICATION")
	c := connect(t, server, "ann")
	c.refused(t, "START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '1', publication_names 'pub')", "42501")
	nodetest.Exec(t, db, "GRANT SELECT ON t TO ann")
	c.start(t, 0).expect(t, "truncate t +t(2,kept)")
	nodetest.Exec(t, db, "REVOKE SELECT ON t FROM ann", "INSERT INTO t VALUES (3, 'secret')")
	c.expect(t, "42501")
}

func TestSnapshotFromBeforeAGrantIsRefused(t *testing.T) {
	t.Parallel()
	server := nodetest.Start(t)
	db, ann := server.Connect(t), server.Connect(t)
	nodetest.Exec(t, db, "CREATE TABLE t (v text)", "INSERT INTO t VALUES ('deleted')", "CREATE ROLE ann")
	nodetest.Exec(t, ann, "SET ROLE ann", "BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT 1")
	nodetest.Exec(t, db, "DELETE FROM t", "GRANT SELECT ON t TO ann")
	nodetest.Refused(t, ann, "TABLE t", "40001")
	nodetest.Exec(t, ann, "ROLLBACK", "BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT 1")
	nodetest.Exec(t, db, "INSERT INTO t VALUES ('later')", "CREATE TABLE unrelated (n int)")
	nodetest.Expect(t, ann, "SELECT count(*) FROM t", "0")
}

func TestColumnsThatAppearAreSent(t *testing.T) {
	t.Parallel()
	server := nodetest.Start(t)
	db := server.Connect(t)
	nodetest.Exec(t, db, "CREATE TABLE t (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED)", "CREATE TABLE events (a int, b int) WITH (append_only)",
		"INSERT INTO t VALUES (1)", "INSERT INTO events VALUES (1, 2)", "CREATE PUBLICATION pub FOR TABLE t, events (a)", createSlot)
	c := connect(t, server, "miracledb").start(t, 0)
	nodetest.Exec(t, db, "ALTER TABLE t ALTER twice DROP EXPRESSION")
	c.expect(t, "t>(1,2)")
	nodetest.Exec(t, db, "ALTER PUBLICATION pub SET TABLE t, events")
	c.expect(t, "truncate events +events(1,2)")
}

func TestNothingIsTruncatedWithoutLeave(t *testing.T) {
	t.Parallel()
	server := nodetest.Start(t)
	db := server.Connect(t)
	nodetest.Exec(t, db, "CREATE TABLE t (id int PRIMARY KEY, n int)", "CREATE PUBLICATION pub FOR TABLE t WITH (publish = 'insert')", createSlot)
	c := connect(t, server, "miracledb").start(t, 0)
	nodetest.Exec(t, db, "INSERT INTO t VALUES (1, 1), (2, 2)")
	c.expect(t, "+t(1,1) +t(2,2)")
	nodetest.Exec(t, db, "DELETE FROM t WHERE id = 1", "UPDATE t SET n = 0", "ALTER TABLE t ALTER n TYPE bigint USING n + 1", "INSERT INTO t VALUES (3, 3)")
	c.expect(t, "+t(3,3)")
	c.finish(t, c.end)
	nodetest.Exec(t, db, "INSERT INTO t VALUES (4, 4)", "ALTER TABLE t ALTER n TYPE int")
	c.start(t, 0).expect(t, "55000")
}

func TestExpiringEventsArriveAfterAnAbsence(t *testing.T) {
	t.Parallel()
	server := nodetest.Start(t)
	db := server.Connect(t)
	const create = "CREATE TABLE events (n int) WITH (append_only, retention = '1 day')"
	nodetest.Exec(t, db, create, "CREATE TABLE t (n int)", "CREATE PUBLICATION pub FOR TABLE events, t", createSlot, "INSERT INTO events VALUES (1)")
	c := connect(t, server, "miracledb").start(t, 0)
	c.expect(t, "+events(1)")
	nodetest.Exec(t, db, "ALTER PUBLICATION pub DROP TABLE events", "INSERT INTO events VALUES (2)", "INSERT INTO t VALUES (0)")
	c.expect(t, "+t(0)")
	absent := c.end
	nodetest.Exec(t, db, "ALTER PUBLICATION pub ADD TABLE events")
	c.expect(t, "+events(2)")
	c.finish(t, absent)
	c.start(t, 0).expect(t, "+events(2)")
	c.finish(t, c.end)

	nodetest.Exec(t, db, "INSERT INTO events VALUES (3)", "DROP PUBLICATION pub; CREATE PUBLICATION pub FOR TABLE events")
	c.start(t, 0).expect(t, "+events(3)")
	nodetest.Exec(t, db, "DROP TABLE events", create, "INSERT INTO events VALUES (4)", "ALTER PUBLICATION pub ADD TABLE events")
	c.expect(t, "55000")
}

func TestDropWaitsForTheSubscriber(t *testing.T) {
	t.Parallel()
	server := nodetest.Start(t)
	db := server.Connect(t)
	nodetest.Exec(t, db, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE idle (n int)", "CREATE PUBLICATION pub FOR ALL TABLES", createSlot, "INSERT INTO t VALUES (1)", "DROP TABLE idle")
	nodetest.Refused(t, db, "DROP TABLE t", "55000")
	c := connect(t, server, "miracledb").start(t, 0)
	nodetest.Exec(t, db, "INSERT INTO t VALUES (2)", "DROP TABLE t")
	c.expect(t, "+t(1)", "+t(2)")
}

// movingClock is ahead of the machine's by a time that a test sets.
type movingClock struct{ ahead atomic.Int64 }

func (c *movingClock) Now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

func TestSlotKeepsHistoryUpToItsBound(t *testing.T) {
	t.Parallel()
	var now movingClock
	server := nodetest.StartWith(t, node.Config{Data: t.TempDir(), History: time.Minute, MaxSlotLag: 24 * time.Hour, Log: broker.Options{Clock: &now},
		Spill: node.Spill{CheckpointInterval: 20 * time.Millisecond}})
	db := server.Connect(t)
	nodetest.Exec(t, db, "CREATE TABLE t (id int PRIMARY KEY)", "CREATE TABLE events (n int) WITH (append_only, retention = '1 minute')", "CREATE TABLE other (n int)",
		"CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM t", "CREATE PUBLICATION pub FOR TABLE t, events, counted", createSlot,
		"INSERT INTO t VALUES (1)", "TABLE counted", "DELETE FROM t", "TABLE counted", "INSERT INTO events VALUES (5)", "INSERT INTO other VALUES (0)")
	written := server.Node.Log.End()
	const holds = "SELECT relation, keeps FROM miracledb_history_holds WHERE holder = 'slots' ORDER BY 1"
	pass := func(d time.Duration) {
		now.ahead.Add(int64(d))
		nodetest.Exec(t, db, "INSERT INTO other VALUES (1)", "CHECKPOINT")
	}
	pass(12 * time.Hour)
	nodetest.Until(t, "the history of another table to be removed", func() bool {
		for range 5 {
			nodetest.Exec(t, db, "INSERT INTO other SELECT generate_series(1, 500)")
		}
		pass(time.Minute)
		v, err := server.Node.Versions.Acquire(t.Context(), server.Node.Log.End())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = v.Release() }()
		return v.Value.Tables.CheckPast(written) != nil
	})
	nodetest.Expect(t, db, holds, "counted|undo records\nevents|expiring rows\nt|undo records")
	c := connect(t, server, "miracledb").start(t, 0)
	c.expect(t, "+t(1) -counted(0) +counted(1)", "-t(1) -counted(1) +counted(0)", "+events(5)")
	c.finish(t, 0)

	pass(13 * time.Hour)
	nodetest.Expect(t, db, holds, "")
	nodetest.Until(t, "the slot to be lost", func() bool {
		pass(time.Minute)
		return nodetest.Text(t, db, "SELECT wal_status FROM pg_replication_slots") == "lost"
	})
	c.refused(t, "START_REPLICATION SLOT s LOGICAL 0/0 (proto_version '1', publication_names 'pub')", "55000")
}

func TestNothingIsSentAfterARevocation(t *testing.T) {
	t.Parallel()
	server := nodetest.Start(t)
	db := server.Connect(t)
	nodetest.Exec(t, db, "CREATE TABLE t (n int)", "CREATE PUBLICATION pub FOR TABLE t", "CREATE ROLE ann LOGIN", "CREATE ROLE readers")
	for _, revocation := range []string{"ALTER ROLE ann NOREPLICATION", "REVOKE readers FROM ann", "ALTER ROLE ann NOINHERIT", "REVOKE SELECT ON t FROM readers"} {
		t.Log(revocation)
		nodetest.Exec(t, db, "ALTER ROLE ann REPLICATION INHERIT", "GRANT readers TO ann", "GRANT SELECT ON t TO readers", createSlot, "INSERT INTO t VALUES (1)")
		c := connect(t, server, "ann").start(t, 0)
		c.expect(t, "+t(1)")
		nodetest.Exec(t, db, revocation+"; INSERT INTO t VALUES (2)")
		c.expect(t, "42501")
		nodetest.Exec(t, db, "SELECT pg_drop_replication_slot('s')")
	}
}
