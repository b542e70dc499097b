package session

import (
	"context"
	"errors"
	"io"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file connects a session with sql/schemachange, which runs DDL. It also has the wait that follows the commit of new definitions, and
// the DDL that the server runs in a session of its own, as when a Kafka client creates a topic.

// ddlAdapter adapts a Session to the interface that schemachange.Changer needs.
type ddlAdapter struct{ routeAdapter }

func (s ddlAdapter) Database() delta.RelationID       { return s.database }
func (s ddlAdapter) Notice(n sql.Notice)              { s.notices = append(s.notices, n) }
func (s ddlAdapter) Commit(ctx context.Context) error { return s.commit(ctx) }
func (s ddlAdapter) ReadOnly() bool                   { return s.inReadOnly() }
func (s ddlAdapter) InExplicitBlock() bool            { return s.inExplicitBlock }
func (s ddlAdapter) Writes() *write.Statement         { return s.beginWriteStatement(write.Rewrite) }
func (s ddlAdapter) Expression() *expr.Ctx            { return s.expression(nil) }

func (s ddlAdapter) Identity() schemachange.Identity {
	id := s.identify()
	return schemachange.Identity{Login: id.login, Session: id.session, Current: id.current}
}

func (s ddlAdapter) EachStored(ctx context.Context, stream *catalog.Relation, fn func(row.Row) error) error {
	return s.reader.EachStored(ctx, stream, fn)
}

// InSchema implements schemachange.Queries. It calls f with a schema at the front of the search path.
func (s ddlAdapter) InSchema(schema string, f func() error) error {
	path := s.settings.Value("search_path")
	set := func(to string) error { return s.settings.Set("search_path", to, true) }
	if err := set(`"` + strings.ReplaceAll(schema, `"`, `""`) + `", ` + path); err != nil {
		return err
	}
	err := f()
	if back := set(path); err == nil {
		err = back
	}
	return err
}

// Run implements schemachange.Queries. It executes the statements in text, which must return no rows, in the session's transaction.
func (s ddlAdapter) Run(ctx context.Context, text string) error {
	list, err := parse.Parse(text)
	if err != nil {
		return err
	}
	for _, st := range list {
		p, err := s.prepare(ctx, st, nil)
		if err != nil {
			return err
		}
		if _, err := s.runCurrent(ctx, p, nil, undescribed); err != nil {
			return err
		}
	}
	return nil
}

// Try implements schemachange.Queries. It runs a query and discards its rows, to find out whether it fails.
func (s ddlAdapter) Try(ctx context.Context, query string) error {
	return s.EachOf(ctx, query, func(row.Row) error { return nil })
}

// EachOf implements schemachange.Queries. It runs a query, and calls fn with each row.
func (s ddlAdapter) EachOf(ctx context.Context, query string, fn func(row.Row) error) error {
	list, err := parse.Parse(bind.QualifyBuiltins(query, s.snapshot(), s.identify().path))
	if err != nil {
		return err
	}
	p, err := s.prepare(ctx, list[0], nil)
	if err != nil {
		return err
	}
	f := s.newFrame()
	// Finite bounds the query's recursions and generated series, as in a materialized view.
	f.reads.Finite = true
	r, err := f.run(ctx, p, nil)
	if err != nil {
		return err
	}
	for err == nil {
		var rows []row.Row
		rows, err = r.Next(ctx)
		for i := 0; i < len(rows) && err == nil; i++ {
			err = fn(rows[i])
		}
	}
	if err == io.EOF {
		err = nil
	}
	return errors.Join(err, r.Close())
}

// awaitDefined waits after a commit until the relations that the commit has defined can be used. rs are its catalog records, and pos is its
// Position. A new, empty table needs no wait. A materialized view must have been computed, and a relation that was declared over a topic with
// existing records must have durable rows. If the commit has erased a key of a keyed stream, awaitDefined also waits until the column store has
// removed that key's events.
func (s *Session) awaitDefined(ctx context.Context, rs []*catalog.Record, pos log.Position) error {
	for _, r := range rs {
		rel := s.findAwaited(r)
		if rel == nil {
			continue
		}
		err := s.awaitRelation(ctx, rel, pos)
		cause, interrupted := errors.AsType[*errs.Error](context.Cause(ctx))
		if err != nil && interrupted && cause.State == codes.AdminShutdown {
			return nil // The session is being terminated, but the client must still learn that its transaction has committed.
		}
		if err != nil && interrupted && cause.State == codes.QueryCanceled { // An error would suggest that the commit failed.
			s.warn(codes.Warning, "canceling the wait for %s %q: the transaction has committed", rel.Kind.Word(), rel.Name)
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// findAwaited returns the relation whose rows a commit must wait for because of the catalog record r, or nil if r needs no wait.
func (s *Session) findAwaited(r *catalog.Record) *catalog.Relation {
	if r.Erasure != nil {
		// Events is set for a keyed stream.
		if rel, ok := s.db.o.Catalog.Current().ByTopic(r.Erasure.Topic); ok && rel.Events != nil {
			return rel
		}
	}
	if r.Relation == nil {
		return nil
	}
	// Version 1 is a relation's first definition. Starts is set if the relation was declared over a topic's existing records.
	isNewOverRecords := r.Version <= 1 && r.Relation.Starts != nil
	// The restated events that the session has computed must last until the column store has taken them.
	if r.Relation.Kind == catalog.MaterializedView || isNewOverRecords || r.Restatement != nil {
		return r.Relation
	}
	return nil
}

// awaitRelation waits until the stored rows of a relation reflect the log up to pos. It warns if the relation is a view that has stopped.
func (s *Session) awaitRelation(ctx context.Context, rel *catalog.Relation, pos log.Position) error {
	// The snapshot must include rel and its parts, which are the internal views that the shards compute for it.
	held, err := s.db.o.Versions.AcquireFor(ctx, views.Need{At: pos, Views: version.IDs(append(s.db.o.Catalog.Current().PartsOf(rel), rel)...)})
	if err != nil {
		return err
	}
	if rel.Kind != catalog.MaterializedView {
		// Columns is called only for its wait, which lasts until the column store has caught up with the snapshot.
		_, err = held.Value.Columns(ctx, rel.ID)
	} else if held.Value.View(rel.ID).Broken != nil { // The warning omits the cause, which may quote a row that this role may not read.
		s.warn(codes.Warning, "materialized view %q is stopped: miracledb_views has the cause", rel.Name)
	}
	return errors.Join(err, held.Release())
}

// newInternalSession returns a session for the server's own work, with the privileges of the bootstrap superuser.
func (d *Database) newInternalSession() *Session {
	s := d.blankSession(catalog.DatabaseID)
	s.identity.login = access.BootstrapOID
	return s
}

// PublicationStatus implements pgcatalog.Publications. It returns the state of a publication for the system catalogs.
func (e *environment) PublicationStatus(p *catalog.Publication) pgcatalog.PublicationStatus {
	return e.s.db.o.Publisher.Status(p)
}

// MayPublish fails with 42501 unless a role may send the changes of a relation to a topic now.
func (d *Database) MayPublish(role uint32, rel *catalog.Relation, topic string) error {
	if err := d.MayFollow(role, rel); err != nil {
		return err
	}
	return d.Guard().May(d.roleCache.current().Name(role), access.Write, topic)
}

// RouteTopic serves a publication that takes each row's target topic from a column. It checks the topic name, and creates the topic if it is
// missing. See schemachange.Changer.RouteTopic.
func (d *Database) RouteTopic(ctx context.Context, records *schemachange.Records, name string) error {
	s := d.newInternalSession()
	defer func() { _ = s.Close() }()
	return s.changer.RouteTopic(ctx, records, name)
}

// Publisher runs the publications that sessions define. A publication sends the changes of relations to a topic or a webhook.
type Publisher interface {
	schemachange.Publisher
	Status(p *catalog.Publication) pgcatalog.PublicationStatus
	// SettleDeadLetters sends again, or else discards, the changes that a publication could not deliver to its webhook. It returns their number.
	SettleDeadLetters(ctx context.Context, p *catalog.Publication, replay bool) (int64, error)
}

// CreateTopic creates a topic for a Kafka client: see schemachange.Changer.CreateTopic.
func (d *Database) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (log.Topic, error) {
	s := d.newInternalSession()
	defer func() { _ = s.Close() }()
	return s.changer.CreateTopic(ctx, name, partitions, config)
}

// AlterTopic changes the partitions and settings of a topic for a Kafka client.
func (d *Database) AlterTopic(ctx context.Context, topic log.Topic, change func(*log.Topic) error) error {
	s := d.newInternalSession()
	defer func() { _ = s.Close() }()
	return s.changer.AlterTopic(ctx, topic, change)
}

// DropTopic drops a topic for a Kafka client. The topic must not belong to a table or a stream.
func (d *Database) DropTopic(ctx context.Context, topic log.Topic) error {
	s := d.newInternalSession()
	defer func() { _ = s.Close() }()
	return s.changer.DropTopic(ctx, topic)
}
