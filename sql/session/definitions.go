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

// InSchema implements schemachange.Queries.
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

// Run implements schemachange.Queries.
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
		if _, err := s.runCurrent(ctx, p, nil); err != nil {
			return err
		}
	}
	return nil
}

// Try implements schemachange.Queries.
func (s ddlAdapter) Try(ctx context.Context, query string) error {
	return s.EachOf(ctx, query, func(row.Row) error { return nil })
}

// EachOf implements schemachange.Queries.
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

// awaitDefined waits after a commit until what it defined can be used: tables at once, a materialized view once it has
// been computed, and a relation over existing records once its rows are durable. It also waits for the column store to erase the
// events of a key.
func (s *Session) awaitDefined(ctx context.Context, rs []*catalog.Record, pos log.Position) error {
	for _, r := range rs {
		rel := s.findAwaited(r)
		if rel == nil {
			continue
		}
		err := s.awaitRelation(ctx, rel, pos)
		cause, interrupted := errors.AsType[*errs.Error](context.Cause(ctx))
		if err != nil && interrupted && cause.State == codes.AdminShutdown {
			return nil // The session is ending, and its last answer must be that it has committed.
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

// findAwaited returns the relation that awaitDefined waits for because of a record, or nil.
func (s *Session) findAwaited(r *catalog.Record) *catalog.Relation {
	if r.Erasure != nil {
		if rel, ok := s.db.o.Catalog.Current().ByTopic(r.Erasure.Topic); ok && rel.Events != nil {
			return rel
		}
	}
	if r.Relation == nil {
		return nil
	}
	isNewOverRecords := r.Version <= 1 && r.Relation.Starts != nil
	if r.Relation.Kind == catalog.MaterializedView || isNewOverRecords {
		return r.Relation
	}
	return nil
}

func (s *Session) awaitRelation(ctx context.Context, rel *catalog.Relation, pos log.Position) error {
	held, err := s.db.o.Versions.AcquireFor(ctx, views.Need{At: pos, Views: version.IDs(append(s.db.o.Catalog.Current().PartsOf(rel), rel)...)})
	if err != nil {
		return err
	}
	if rel.Kind != catalog.MaterializedView {
		_, err = held.Value.Columns(ctx, rel.ID)
	} else if held.Value.View(rel.ID).Broken != nil { // The cause may quote a row, which this role need not be allowed to read.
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

// PublicationStatus implements pgcatalog.Publications.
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

// RouteTopic checks a topic that a column of a published row names, and creates it if it is missing: see schemachange.Changer.RouteTopic.
func (d *Database) RouteTopic(ctx context.Context, records *schemachange.Records, name string) error {
	s := d.newInternalSession()
	defer func() { _ = s.Close() }()
	return s.changer.RouteTopic(ctx, records, name)
}

// Publisher runs the publications that sessions define.
type Publisher interface {
	schemachange.Publisher
	Status(p *catalog.Publication) pgcatalog.PublicationStatus
	// SettleDeadLetters replays or discards the waiting dead letters of a webhook, and returns their number.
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

// DropTopic drops a topic without a schema for a Kafka client.
func (d *Database) DropTopic(ctx context.Context, topic log.Topic) error {
	s := d.newInternalSession()
	defer func() { _ = s.Close() }()
	return s.changer.DropTopic(ctx, topic)
}
