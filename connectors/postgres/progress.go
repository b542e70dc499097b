package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// position is how far a subscription is: see docs/internals/format/subscription.md.
type position struct {
	system   string
	timeline int32
	// end says that every transaction that commits before it has been applied.
	end lsn
	// last and lastTime identify the newest applied transaction by its commit's LSN and time; 0: not known.
	last     lsn
	lastTime int64
}

// positionFormat begins with the version of the progress table's format.
const positionFormat = "1 %s %d %d %d %d"

// positionKey is the position's row in the progress table. The other keys are OIDs of the source's tables.
const positionKey = 0

// tableState is what is stored of a replicated table: see docs/internals/format/subscription.md.
type tableState struct {
	// Topic identifies the table here, also after it was renamed or rewritten.
	Topic   string   `json:"topic"`
	Columns []column `json:"columns"`
	// Key is the source's key; nil when the table here has none.
	Key []int16 `json:"key,omitempty"`
	// Attributes is the highest attribute number that the table is known to have had.
	Attributes  int16  `json:"attributes"`
	File        uint32 `json:"file"`
	Fingerprint string `json:"fingerprint"`
	// Storage is from the definition that was followed last.
	Storage storage `json:"storage,omitzero"`
	// Identity, Forms and Coverage are those of that definition too. A release that did not store them leaves them zero.
	Identity []int16   `json:"identity,omitzero"`
	Forms    string    `json:"forms,omitempty"`
	Coverage *coverage `json:"coverage,omitempty"`
	// Generated are the source's generated columns that it does not send; nil: not known.
	Generated []generated `json:"generated,omitzero"`
	// Enums are the source's enums that the table has used. Labels is what earlier releases stored of them: the names, by a column's type.
	Enums  []enumLink          `json:"enums,omitempty"`
	Labels map[uint32][]string `json:"labels,omitempty"`
	// Since is where the table joined the subscription.
	Since lsn `json:"since"`
	// Partial is copy_data = false: no copy adds rows.
	Partial bool `json:"partial,omitempty"`
	// Ready says that nothing is left to copy. Until then After is the last copied key, and Stale says that rows here may be out of date.
	Ready    bool     `json:"ready,omitempty"`
	After    []string `json:"after,omitempty"`
	Stale    bool     `json:"stale,omitempty"`
	Copied   int64    `json:"copied"`
	Estimate int64    `json:"estimate"`
	// Outdated says that the copy in progress replaces values that the source has changed without sending them.
	Outdated bool `json:"outdated,omitempty"`
	// Reselected is the source's LSN at the newest reselect.
	Reselected lsn `json:"reselected,omitempty"`
	// Truncated is the source's transaction that truncated the table last.
	Truncated uint32 `json:"truncated,omitempty"`
	// Relaxed are the attributes whose NOT NULL was dropped here because of a row, until the source's definition has been read again.
	Relaxed []int16 `json:"relaxed,omitempty"`
	// Searched has, for each partition of the topic, the offset up to which it was searched for local writes; nil: not yet.
	Searched []int64 `json:"searched,omitempty"`
	// Alarm says why the table may differ from its source. Repairs says that it ends with the copy that is under way.
	Alarm   string `json:"alarm,omitempty"`
	Repairs bool   `json:"repairs,omitempty"`
	// Resync says that a user has asked for the copy, and Accepted that a user has accepted a difference.
	Resync   bool `json:"resync,omitempty"`
	Accepted bool `json:"accepted,omitempty"`
}

// progress is the content of a subscription's progress table.
type progress struct {
	log      log.Log
	replica  *session.Replica
	sub      *catalog.Subscription
	position position
	tables   map[uint32]*table
}

func (p *progress) open(ctx context.Context) (*write.Table, error) {
	rel, ok := p.replica.Catalog().ByID(p.sub.Progress)
	if !ok || len(rel.Columns) != 2 {
		return nil, gap(p.sub, "the progress table of subscription %q was altered", p.sub.Name)
	}
	return p.replica.Table(ctx, rel)
}

func loadProgress(ctx context.Context, l log.Log, r *session.Replica, sub *catalog.Subscription) (*progress, error) {
	p := &progress{log: l, replica: r, sub: sub, tables: map[uint32]*table{}}
	w, err := p.open(ctx)
	if err != nil {
		return nil, err
	}
	return p, w.Each(ctx, w.Relation, func(r row.Row) error {
		if err := p.read(uint32(r[0].Int()), row.Own(r[1]).Str()); err != nil {
			return gap(sub, "row %d of %s cannot be read: %v", r[0].Int(), w.Relation.Name, err)
		}
		return nil
	})
}

func (p *progress) read(key uint32, state string) (err error) {
	if at := &p.position; key == positionKey {
		_, err = fmt.Sscanf(state, positionFormat, &at.system, &at.timeline, (*uint64)(&at.end), (*uint64)(&at.last), &at.lastTime)
		return err
	}
	t := &table{oid: key}
	if err := json.Unmarshal([]byte(state), &t.tableState); err != nil {
		return err
	}
	if t.Coverage != nil && t.Coverage.File == 0 {
		t.Coverage.File = t.Storage.File
	}
	p.tables[key] = t
	t.topic, err = catalog.ParseTopicID(t.Topic)
	return err
}

// store writes a state, or deletes it when it is "".
func (p *progress) store(ctx context.Context, id uint32, state string) error {
	w, err := p.open(ctx)
	if err != nil {
		return err
	}
	next := row.Row{row.NewInt(int64(id)), row.NewText(state)}
	key := rows.Key(nil, w.Relation, next)
	old, exists, err := w.Current(ctx, key, plan.ForNoKeyUpdate)
	switch {
	case err != nil:
	case !exists:
		_, err = w.Insert(ctx, next, nil)
	case state == "":
		err = w.Delete(ctx, key, old)
	default:
		err = w.Update(ctx, key, old, next)
	}
	return err
}

func (p *progress) storeTable(ctx context.Context, t *table) error {
	state, err := json.Marshal(&t.tableState)
	if err != nil {
		return err
	}
	t.unstored = 0
	return p.store(ctx, t.oid, string(state))
}

func (p *progress) storePosition(ctx context.Context) error {
	at := &p.position
	return p.store(ctx, positionKey, fmt.Sprintf(positionFormat, at.system, at.timeline, uint64(at.end), uint64(at.last), at.lastTime))
}

// storeCopying lists in the subscription's definition those of some tables whose copy is not complete. Queries wait for them.
func (p *progress) storeCopying(ctx context.Context, tables []delta.RelationID) error {
	snap := p.replica.Catalog()
	sub, ok := snap.Subscription(p.sub.Name)
	if !ok || len(tables)+len(sub.Copying) == 0 {
		return nil
	}
	next := *sub
	next.Copying = nil
	for _, t := range p.tables {
		if rel, ok := snap.ByTopic(t.topic); ok && !t.Ready && slices.Contains(tables, rel.OID()) {
			next.Copying = append(next.Copying, rel.OID())
		}
	}
	slices.Sort(next.Copying)
	if slices.Equal(next.Copying, sub.Copying) {
		return nil
	}
	return p.replica.PutSubscription(ctx, &next)
}

// releaseCopied lets queries read the tables whose first copy or resync has been committed. No transaction may be open.
func (p *progress) releaseCopied(ctx context.Context) error {
	sub, ok := p.replica.Catalog().Subscription(p.sub.Name)
	if !ok || len(sub.Copying) == 0 {
		return nil
	}
	if err := p.storeCopying(ctx, sub.Copying); err != nil {
		return err
	}
	return p.replica.Commit(ctx)
}
