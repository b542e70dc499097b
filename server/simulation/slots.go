package simulation

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// slotReader is a subscriber of PostgreSQL's logical replication. It reads one feed through a slot of that name, and stays connected between
// two checks unless a fault or its silence ends the connection.
type slotReader struct {
	name   string
	stream *session
	// rows have the roles of their columns for names. They are those after the transaction that ends at the LSN applied.
	rows    []row
	applied pglogrepl.LSN
	// relation is the last definition that has arrived. Before the first, it has the OID and the name of the copied relation.
	relation pglogrepl.RelationMessage
}

// checkSlots waits until the subscriber of each feed has the rows of its relation.
func (p *pipelineInspection) checkSlots() error {
	if p.at != p.leader() {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(p.slotReaders)) {
		if !slices.ContainsFunc(p.publications, func(feed row) bool { return feed["name"] == name }) {
			p.forgetSlot(name)
		}
	}
	for _, feed := range p.publications {
		if o := p.byOID[feed["relation"]]; o != nil {
			if err := eventually(func() error { return p.checkSlot(feed["name"], o) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// forgetSlot drops a slot if it can. One that stays only keeps history.
func (p *pipelineInspection) forgetSlot(name string) {
	if s := p.slotReaders[name]; s != nil {
		s.hangUp()
		delete(p.slotReaders, name)
	}
	if c, err := p.client.connectWith(p.at, "&replication=database"); err == nil {
		_, _ = c.exec("DROP_REPLICATION_SLOT " + name + " WAIT")
		c.close()
	}
}

func (p *pipelineInspection) checkSlot(name string, o *object) error {
	want, err := p.read("SELECT * FROM " + o.qualifiedName())
	if isQueryFault(err) {
		return nil
	} else if err != nil {
		return p.judge("reading a published relation", err)
	}
	state, err := p.read("SELECT pg_current_wal_lsn() AS lsn, (SELECT wal_status FROM pg_replication_slots WHERE slot_name = '" + name + "') AS status")
	if err != nil {
		return p.judge("reading the slots", err)
	}
	s := p.slotReaders[name]
	if s == nil || state[0]["status"] != "reserved" { // A restore loses slots.
		p.forgetSlot(name)
		if s, err = p.subscribeThroughSlot(name, o); stateOf(err) == "0A000" { // Shards have none.
			return nil
		} else if err != nil {
			return p.judge("creating a slot", err)
		}
		p.slotReaders[name] = s
	}
	end, _ := pglogrepl.ParseLSN(state[0]["lsn"])
	if err := s.readUpTo(p.client, p.at, end); err != nil {
		s.hangUp()
		return violation("a subscriber gets its changes", "%s of %s: %v", name, o.qualifiedName(), err)
	}
	c := feedConsumer{columns: comparedColumns(o)}
	if difference := describeDifference(c.bagOf(s.rows), c.bagOf(want)); difference != "" {
		return violation("a subscriber adds up", "%s of %s: %s", name, o.qualifiedName(), difference)
	}
	return nil
}

// subscribeThroughSlot copies a relation as PostgreSQL does.
func (p *pipelineInspection) subscribeThroughSlot(name string, o *object) (*slotReader, error) {
	c, err := p.client.connectWith(p.at, "&replication=database")
	if err != nil {
		return nil, err
	}
	defer c.close()
	var results [][]row
	for _, command := range []string{"BEGIN ISOLATION LEVEL REPEATABLE READ", "CREATE_REPLICATION_SLOT " + name + " LOGICAL pgoutput (SNAPSHOT 'use')",
		"SELECT * FROM " + o.qualifiedName()} {
		result, err := c.exec(command)
		if err != nil {
			return nil, err
		}
		results = append(results, result[0])
	}
	s := &slotReader{name: name, relation: pglogrepl.RelationMessage{RelationName: o.row["name"]}}
	_, _ = fmt.Sscan(o.row["oid"], &s.relation.RelationID)
	for _, r := range results[2] {
		s.rows = append(s.rows, byRole(r))
	}
	s.applied, err = pglogrepl.ParseLSN(results[1][0]["consistent_point"])
	return s, err
}

func (s *slotReader) hangUp() {
	if s.stream != nil {
		s.stream.close()
		s.stream = nil
	}
}

// readUpTo applies the transactions up to an LSN, and confirms them.
func (s *slotReader) readUpTo(c client, from *server, end pglogrepl.LSN) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if s.stream == nil {
		if s.stream, err = c.connectWith(from, "&replication=database"); err != nil {
			return err
		}
		o := pglogrepl.StartReplicationOptions{PluginArgs: []string{"proto_version '1'", "publication_names '" + s.name + "'"}}
		if err := pglogrepl.StartReplication(ctx, s.stream.conn, s.name, s.applied, o); err != nil {
			return err
		}
	}
	var open []pglogrepl.Message
	for reached := s.applied; reached < end || len(open) > 0; {
		received, err := s.stream.conn.ReceiveMessage(ctx)
		if failure, ok := received.(*pgproto3.ErrorResponse); ok {
			return pgconn.ErrorResponseToPgError(failure)
		}
		data, ok := received.(*pgproto3.CopyData)
		if !ok {
			return fmt.Errorf("the stream has %T: %w", received, err)
		}
		if data.Data[0] == pglogrepl.PrimaryKeepaliveMessageByteID {
			keepalive, _ := pglogrepl.ParsePrimaryKeepaliveMessage(data.Data[1:])
			reached = max(reached, keepalive.ServerWALEnd)
			continue
		}
		x, _ := pglogrepl.ParseXLogData(slices.Clone(data.Data[1:]))
		m, err := pglogrepl.Parse(x.WALData)
		if err != nil {
			return err
		}
		open = append(open, m)
		if commit, ok := m.(*pglogrepl.CommitMessage); ok {
			if err := s.apply(open); err != nil {
				return err
			}
			open, s.applied, reached = nil, commit.TransactionEndLSN, commit.TransactionEndLSN
		}
	}
	return pglogrepl.SendStandbyStatusUpdate(ctx, s.stream.conn, pglogrepl.StandbyStatusUpdate{WALWritePosition: max(end, s.applied)})
}

func (s *slotReader) apply(transaction []pglogrepl.Message) (err error) {
	for _, m := range transaction {
		switch m := m.(type) {
		case *pglogrepl.RelationMessage:
			if m.RelationID != s.relation.RelationID && m.RelationName != s.relation.RelationName { // It goes to another table.
				s.rows = nil
			}
			s.relation = *m
		case *pglogrepl.TruncateMessage:
			s.rows = nil
		case *pglogrepl.InsertMessage:
			s.rows = append(s.rows, s.rowOf(m.Tuple))
		case *pglogrepl.DeleteMessage:
			err = s.remove(m.OldTuple)
		case *pglogrepl.UpdateMessage:
			if m.OldTuple == nil {
				m.OldTuple = m.NewTuple
			}
			err = s.remove(m.OldTuple)
			s.rows = append(s.rows, s.rowOf(m.NewTuple))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *slotReader) rowOf(tuple *pglogrepl.TupleData) row {
	r := row{}
	for i, c := range tuple.Columns {
		if c.DataType == pglogrepl.TupleDataTypeText {
			r[roleOf(s.relation.Columns[i].Name)] = string(c.Data)
		}
	}
	return r
}

// remove deletes a row with a tuple's replica identity. An id is unique, and the columns beside it may have exchanged their names.
func (s *slotReader) remove(tuple *pglogrepl.TupleData) error {
	old := s.rowOf(tuple)
	i := slices.IndexFunc(s.rows, func(r row) bool {
		return !slices.ContainsFunc(s.relation.Columns, func(c *pglogrepl.RelationMessageColumn) bool {
			role := roleOf(c.Name)
			return c.Flags == 1 && r[role] != old[role] && (old["id"] == "" || slices.Contains([]string{"id", "k", "n"}, role))
		})
	})
	if i < 0 {
		return fmt.Errorf("a change removes %s, which is not there", old)
	}
	s.rows = slices.Delete(s.rows, i, i+1)
	return nil
}
