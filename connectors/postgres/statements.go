package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
)

// statement is one running statement about a subscription.
type statement struct {
	*plan.Subscription
	subscriber *Subscriber
	replica    *session.Replica
	// sub and connection are the subscription as the statement leaves it.
	sub        catalog.Subscription
	connection string
	notices    []sql.Notice
}

// Execute runs CREATE, ALTER or DROP SUBSCRIPTION. The subscription's worker is stopped meanwhile.
func (s *Subscriber) Execute(ctx context.Context, r *session.Replica, st *plan.Subscription) ([]sql.Notice, error) {
	release, err := s.reserve(ctx, st.Name, st.NewName)
	if err != nil {
		return nil, err
	}
	defer release()
	x := &statement{Subscription: st, subscriber: s, replica: r}
	old, exists := r.Catalog().Subscription(st.Name)
	switch {
	case st.What == plan.CreateSubscription && exists:
		err = errs.SQL(codes.DuplicateObject, "subscription %q already exists", st.Name)
	case st.What == plan.CreateSubscription:
		if err = x.create(ctx); err == nil {
			s.resume(ctx, x.sub.ID)
		}
	case !exists && st.MissingOK:
		x.notice("subscription %q does not exist, skipping", st.Name)
	case !exists:
		err = errs.SQL(codes.UndefinedObject, "subscription %q does not exist", st.Name)
	default:
		s.stop(old.ID)
		x.sub, x.connection = *old, s.connection(old)
		if st.What == plan.DropSubscription {
			err = x.drop(ctx)
		} else {
			err = x.alter(ctx)
		}
		r.Close()
		s.resume(ctx, old.ID)
	}
	if err != nil {
		return x.notices, explain(err)
	}
	return x.notices, nil
}

// reachSource fails on a paused copy and on a former leader, which must not touch the slot. Each step that connects calls it first.
func (x *statement) reachSource(ctx context.Context) error {
	if !x.subscriber.o.Paused {
		return x.subscriber.o.Confirm(ctx)
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "a paused copy cannot connect to the source of subscription %q", x.Name).
		WithHint("To drop it and leave its slot: ALTER SUBSCRIPTION %s DISABLE; ALTER SUBSCRIPTION %[1]s SET (slot_name = NONE); DROP SUBSCRIPTION %[1]s; "+
			"To end the pause, remove paused.signal from the data directory and restart the server.", sql.Quote(x.Name))
}

// reserve waits until no other statement is about a subscription of either name.
func (s *Subscriber) reserve(ctx context.Context, name, newName string) (release func(), err error) {
	newName = cmp.Or(newName, name)
	done := make(chan struct{})
	for wait := s.started; wait != nil; {
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		s.mu.Lock()
		if wait = cmp.Or(s.mu.busy[name], s.mu.busy[newName]); wait == nil {
			s.mu.busy[name], s.mu.busy[newName] = done, done
		}
		s.mu.Unlock()
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.mu.busy, name)
		delete(s.mu.busy, newName)
		close(done)
	}, nil
}

func (x *statement) notice(format string, args ...any) {
	x.notices = append(x.notices, sql.Notice{Severity: "NOTICE", State: string(codes.SuccessfulCompletion), Message: fmt.Sprintf(format, args...)})
}

func (x *statement) warn(message, hint string) {
	x.notices = append(x.notices, sql.Notice{Severity: "WARNING", State: string(codes.Warning), Message: message, Hint: hint})
}

// configure applies the statement's name, connection, publications and options to x.sub.
func (x *statement) configure() error {
	sub := &x.sub
	sub.Name, sub.WALAlarm = cmp.Or(x.NewName, x.Name), cmp.Or(int64(x.WALAlarm), sub.WALAlarm)
	sub.Enabled, sub.Streaming = x.Flag("enabled", sub.Enabled), x.Flag("streaming", sub.Streaming)
	sub.DisableOnError = x.Flag("disable_on_error", sub.DisableOnError)
	sub.Failover, sub.LocalOrigin = x.Flag("failover", sub.Failover), x.Flag("origin", sub.LocalOrigin)
	sub.AllowInexact = x.Flag("allow_inexact", sub.AllowInexact)
	if x.Slot != nil {
		sub.Slot = *x.Slot
	}
	if sub.Slot == "" && sub.Enabled {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "a subscription with slot_name = NONE must be disabled")
	}
	if x.Connection != nil {
		if _, err := parseConnection(*x.Connection); err != nil {
			return err
		}
		x.connection, sub.Connection = *x.Connection, withoutPasswords(*x.Connection)
	}
	if x.Flag("two_phase", false) {
		x.notice("two_phase has no effect: a prepared transaction is applied when the source commits it")
	}
	sub.Publications = slices.Clone(sub.Publications)
	if x.What == plan.SetPublications {
		sub.Publications = nil
	}
	for _, name := range x.Publications {
		switch i := slices.Index(sub.Publications, name); {
		case x.What == plan.DropPublications && i < 0:
			return errs.SQL(codes.InvalidObjectDefinition, "publication %q is not in subscription %q", name, x.Name)
		case x.What == plan.DropPublications:
			sub.Publications = slices.Delete(sub.Publications, i, i+1)
		case i >= 0:
			return errs.SQL(codes.DuplicateObject, "publication %q is already in subscription %q", name, x.Name)
		default:
			sub.Publications = append(sub.Publications, name)
		}
	}
	if len(sub.Publications) == 0 {
		return errs.SQL(codes.InvalidObjectDefinition, "cannot drop all the publications from a subscription")
	}
	return nil
}

func (x *statement) create(ctx context.Context) error {
	connects := x.Flag("connect", true)
	x.sub = catalog.Subscription{Slot: slotName(x.Name), Schema: x.Schema, Enabled: connects, Streaming: true, WALAlarm: defaultWALAlarm}
	if err := x.configure(); err != nil {
		return err
	}
	createsSlot := x.Flag("create_slot", connects)
	switch {
	case createsSlot && x.sub.Slot == "":
		return errs.SQL(codes.Syntax, "a subscription with slot_name = NONE must also set create_slot = false")
	case connects:
		return x.refresh(ctx, createsSlot)
	case createsSlot || x.sub.Enabled || x.Flag("copy_data", false):
		return errs.SQL(codes.Syntax, "connect = false excludes enabled, create_slot and copy_data")
	}
	x.warn("the subscription was created without connecting, so it has no tables", "Create its slot on the source. Then here: ALTER SUBSCRIPTION ... REFRESH PUBLICATION and ENABLE.")
	return x.store(ctx, nil)
}

func (x *statement) alter(ctx context.Context) error {
	if err := x.configure(); err != nil {
		return err
	}
	if x.Owner != nil {
		if err := x.replica.SetSubscriptionOwner(ctx, &x.sub, *x.Owner); err != nil {
			return err
		}
	}
	if x.What == plan.ResyncTable && !x.Flag("copy_data", true) {
		return x.store(ctx, func(p *progress) error { return x.accept(ctx, p) })
	}
	if on, named := x.Flags["failover"]; named && x.sub.Slot != "" {
		if err := x.reachSource(ctx); err != nil {
			return err
		}
		if err := setFailover(ctx, &x.sub, x.connection, on); err != nil {
			return err
		}
	}
	if x.What != plan.AlterSubscription && x.Flag("refresh", true) {
		return x.refresh(ctx, false)
	}
	return x.store(ctx, nil)
}

// store commits the subscription together with what change, which may be nil, does to its progress.
func (x *statement) store(ctx context.Context, change func(*progress) error) error {
	// The stored definition is a copy, because change may add to x.sub.Copying.
	stored := x.sub
	if err := x.replica.PutSubscription(ctx, &stored); err != nil {
		return err
	}
	x.sub = stored
	p, err := loadProgress(ctx, x.subscriber.o.Log, x.replica, &x.sub)
	if err == nil { // The statement may end the alarm of an earlier write.
		_, err = p.storeLocalWrites(ctx)
	}
	if err == nil && change != nil {
		err = change(p)
	}
	if err == nil {
		err = p.storeCopying(ctx, x.sub.Copying)
	}
	if err == nil && p.position.end != 0 {
		if len(x.Publications) > 0 { // other publications may not deliver the last transaction again
			p.position.last = 0
		}
		err = p.storePosition(ctx)
	}
	if err == nil && x.Connection != nil {
		err = x.subscriber.setConnection(ctx, &x.sub, []byte(x.connection))
	}
	if err != nil {
		return err
	}
	return x.replica.Commit(ctx)
}

// refresh stores the subscription with the tables that its publications have now.
func (x *statement) refresh(ctx context.Context, createsSlot bool) error {
	if err := x.reachSource(ctx); err != nil {
		return err
	}
	src, err := connect(ctx, &x.sub, x.connection)
	if err != nil {
		return err
	}
	defer hangUp(src)
	if err := src.check(ctx); err != nil {
		return err
	}
	repl, err := src.replication(ctx)
	if err != nil {
		return err
	}
	defer hangUp(repl)
	if !createsSlot {
		return x.storeTables(ctx, src, repl)
	}
	if err := createSlot(ctx, repl, &x.sub); err != nil {
		return err
	}
	if err = x.storeTables(ctx, src, repl); err == nil {
		x.notice("created replication slot %q on the source", x.sub.Slot)
	} else if !errs.Is(err, errs.Unknown) {
		x.replica.Close()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTime)
		defer cancel()
		if _, err := dropSlot(ctx, &x.sub, x.connection); err != nil {
			x.warn("the replication slot is left on the source", x.dropSlotHint())
		}
	}
	return err
}

func (x *statement) storeTables(ctx context.Context, src *source, repl *pgconn.PgConn) error {
	defs, err := src.describe(ctx, allTables)
	if err != nil {
		return err
	}
	if len(defs) == 0 {
		x.warn("the publications have no tables", fmt.Sprintf("On the source: ALTER PUBLICATION %s ADD TABLE ...; then here: ALTER SUBSCRIPTION %s REFRESH PUBLICATION;",
			sql.Quote(x.sub.Publications[0]), sql.Quote(x.Name)))
	}
	since, err := src.queryLSN(ctx, "pg_current_wal_flush_lsn()")
	if err != nil {
		return err
	}
	return x.store(ctx, func(p *progress) error {
		if x.sub.Slot != "" {
			if _, err := src.checkSlot(ctx, repl, &p.position); err != nil {
				return err
			}
		}
		d := newDefiner(p, src, x.warn)
		if x.What == plan.ResyncTable {
			return x.resync(ctx, d, p, defs, since)
		}
		if err := forgetTables(ctx, p, defs); err != nil {
			return err
		}
		for _, def := range defs {
			if p.tables[def.OID] == nil {
				if err := x.addTable(ctx, d, p, def, since); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// forgetTables removes the states of tables that are no longer published, or were dropped here.
func forgetTables(ctx context.Context, p *progress, published []*definition) error {
	for oid, t := range p.tables {
		if _, here := p.replica.Catalog().ByTopic(t.topic); here && slices.ContainsFunc(published, func(d *definition) bool { return d.OID == oid }) {
			continue
		}
		delete(p.tables, oid)
		if err := p.store(ctx, oid, ""); err != nil {
			return err
		}
	}
	return nil
}

func (x *statement) addTable(ctx context.Context, d *definer, p *progress, def *definition, since lsn) error {
	copies := x.Flag("copy_data", true)
	if copies && !def.Readable {
		return d.src.unreadable(def)
	}
	if def.Inherited {
		if _, declared := d.Catalog().Lookup(d.src.localSchema(d.Catalog(), def.Schema), def.Name); !declared && !x.sub.AllowInexact {
			return errs.SQL(codes.FeatureNotSupported, "table %q would lack the rows of the tables that inherit from it", def.Name).
				WithHint("Here: give the subscription the option allow_inexact, and combine the tables in a view with UNION ALL.")
		}
		x.warn(fmt.Sprintf("table %q gets its own rows only, without those of the tables that inherit from it", def.Name), "Combine the tables in a view with UNION ALL.")
	}
	rel, err := d.table(ctx, def)
	if err != nil {
		return err
	}
	if x.replicated(p, rel.Topic) {
		return errs.SQL(codes.DuplicateRelation, "table %q already receives the rows of another source table or subscription", rel.Name).
			WithHint("Here: give each source and each source schema a subscription WITH (schema = '...') of its own. If the source has replaced the table: %s", resyncCall(rel))
	}
	filled, err := d.hasRows(ctx, rel)
	stale := copies && filled
	switch {
	case err != nil:
		return err
	case stale && x.What != plan.ResyncTable:
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "table %q has rows, which a copy would mix with the source's", rel.Name).
			WithHint("Here: TRUNCATE %s; or repeat the statement WITH (copy_data = false), and then make the table equal to its source: %s",
				qualified(rel.Schema, rel.Name), resyncCall(rel))
	case copies:
		x.sub.Copying = append(slices.Clip(x.sub.Copying), rel.OID())
	}
	t := &table{oid: def.OID, topic: rel.Topic, tableState: tableState{Topic: rel.Topic.String(), Columns: def.columns(), Attributes: int16(len(def.Attributes)),
		File: def.File, Storage: def.storage, Fingerprint: def.Fingerprint, Since: since, Partial: !copies, Ready: !copies, Stale: stale, Estimate: def.Estimate,
		Identity: def.Identity, Forms: def.Forms, Coverage: def.Coverage, Generated: def.generated(rel), Resync: x.What == plan.ResyncTable}}
	if !keyless(rel) {
		t.Key = def.Key
	}
	p.tables[t.oid] = t
	if _, _, err := d.linkEnums(ctx, t); err != nil {
		return err
	}
	if err := p.beginSearch(ctx, t); err != nil {
		return err
	}
	return p.storeTable(ctx, t)
}

func (s *source) unreadable(def *definition) error {
	role, columns := sql.Quote(s.Config().User), ""
	if def.listed() {
		columns = " (" + list(def.columns(), column.quoted) + ")"
	}
	return errs.SQL(codes.InsufficientPrivilege, "role %s cannot read all rows of table %q on the source", role, def.Name).
		WithHint("On the source: GRANT USAGE ON SCHEMA %s TO %s; GRANT SELECT%s ON %s TO %[2]s; and with row security ALTER ROLE %[2]s BYPASSRLS;",
			sql.Quote(def.Schema), role, columns, qualified(def.Schema, def.Name))
}

// replicated reports whether a table has a source already. With two, the TRUNCATE or ALTER TABLE of one would destroy the other's rows.
func (x *statement) replicated(p *progress, topic log.TopicID) bool {
	for _, t := range p.tables {
		if t.topic == topic {
			return true
		}
	}
	for _, other := range x.replica.Catalog().Subscriptions() {
		if other.ID == x.sub.ID {
			continue
		}
		for _, t := range x.subscriber.Status(other.ID).Tables {
			if t.Topic == topic {
				return true
			}
		}
	}
	return false
}

func (x *statement) dropSlotHint() string {
	return fmt.Sprintf("On the source: SELECT pg_drop_replication_slot(%s);", sql.Literal(x.sub.Slot))
}

func (x *statement) drop(ctx context.Context) error {
	if x.sub.Slot != "" {
		if err := x.reachSource(ctx); err != nil {
			return err
		}
		dropped, err := dropSlot(ctx, &x.sub, x.connection)
		if err != nil {
			e := explain(err)
			return errs.SQL(e.State, "could not drop replication slot %q: %s", x.sub.Slot, e.Message).
				WithHint("Here: ALTER SUBSCRIPTION %s DISABLE; ALTER SUBSCRIPTION %[1]s SET (slot_name = NONE); DROP SUBSCRIPTION %[1]s; %s", sql.Quote(x.Name), x.dropSlotHint())
		}
		if dropped {
			x.notice("dropped replication slot %q on the source", x.sub.Slot)
		}
	}
	if err := x.replica.DropSubscription(ctx, &x.sub); err != nil {
		return err
	}
	if err := x.replica.Commit(ctx); err != nil {
		return err
	}
	return x.subscriber.setConnection(context.WithoutCancel(ctx), &x.sub, nil)
}
