package admin

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// An erasure (erase_key) hides a key at once. Each member of the cluster then purges the key's bytes from its files in the background, one
// part after another: checkpoints, stores, journal and segments. This file reports that progress.

// Purges reports how far the bytes of erased keys have left the files of all members.
type Purges interface {
	Progress(ctx context.Context) []PurgeProgress
	// Backups names the repositories that the database is known to be backed up to.
	Backups() []string
}

// PurgeProgress is the state of one part of one member's files.
type PurgeProgress struct {
	Member uint64 `json:"member,omitempty"`
	Part   string `json:"part"`
	// Through is the last erasure that is complete there, and Reason what keeps the next from completing.
	Through log.Position `json:"through,omitzero"`
	Reason  string       `json:"reason,omitempty"`
}

// erasureState is the result of erasure_status.
type erasureState struct {
	ID        delta.RelationID `json:"id"`
	Relation  string           `json:"relation"`
	Position  string           `json:"position"`
	Time      time.Time        `json:"time"`
	Role      string           `json:"role"`
	Rows      int64            `json:"rows"`
	Complete  bool             `json:"complete"`
	Purged    bool             `json:"purged"`
	Pending   []PurgeProgress  `json:"pending"`
	Unreached []catalog.Copy   `json:"unreached"`
}

// erasureStates describes the erasures that wanted selects.
func (p *Procedures) erasureStates(wanted func(*catalog.Erasure) bool) (list []erasureState) {
	progress := sync.OnceValue(func() []PurgeProgress { return p.o.Purges.Progress(p.s.Context()) })
	for _, e := range p.o.Catalog.Erasures() {
		if !wanted(e) {
			continue
		}
		st := erasureState{ID: e.ID, Relation: e.Of.Schema + "." + e.Of.Name, Position: e.At.String(), Time: time.Unix(0, e.Time).In(p.s.Location()), Role: e.Role,
			Rows: e.Rows, Pending: []PurgeProgress{}, Unreached: p.unreached(e)}
		for _, part := range progress() {
			if part.Through.Less(e.At) {
				st.Pending = append(st.Pending, PurgeProgress{Member: part.Member, Part: part.Part, Reason: part.Reason})
			}
		}
		st.Purged = len(st.Pending) == 0
		st.Complete = st.Purged && len(st.Unreached) == 0
		list = append(list, st)
	}
	return list
}

// unreached returns the copies that may still have data of an erased key. A topic is none once it is deleted, and the query history
// once its earlier entries have expired.
func (p *Procedures) unreached(e *catalog.Erasure) []catalog.Copy {
	return slices.DeleteFunc(append([]catalog.Copy{}, e.Unreached...), func(c catalog.Copy) bool {
		topic, exists := p.o.Log.Topic(c.Name)
		switch {
		case c.Kind == catalog.PublishedTopic:
			return !exists && !slices.ContainsFunc(p.o.Log.Topics(), func(t log.Topic) bool { return (&catalog.Member{Topic: c.Name}).MayWrite(t.Name) })
		case c.Kind != catalog.QueryHistory:
			return false
		case !exists:
			return true
		}
		partition := log.Partition{Topic: topic.ID}
		end, err := p.o.Log.EndAt(partition, e.At)
		bounds, _ := p.o.Log.Bounds(partition) // If it fails, so does EndAt.
		return err == nil && end <= bounds.Start
	})
}

// erasureStatus is erasure_status(id). A role sees the erasures of the relations that it may erase from.
func (p *Procedures) erasureStatus(args []row.Value) (row.Value, error) {
	list := p.erasureStates(func(e *catalog.Erasure) bool {
		if int64(e.ID) != args[0].Int() {
			return false
		}
		rel, ok := p.s.Catalog().ByTopic(e.Topic)
		return p.s.Subject().Super || ok && p.s.Subject().MayAllRows(p.s.Catalog(), rel, catalog.Delete) == nil
	})
	if len(list) == 0 && !p.s.Subject().Super {
		return row.Null, errs.SQL(codes.InsufficientPrivilege, "permission denied for erasure %d, or it does not exist", args[0].Int())
	} else if len(list) == 0 {
		return row.Null, errs.SQL(codes.UndefinedObject, "erasure %d does not exist", args[0].Int()).WithHint("An erasure has a status once its transaction has committed.")
	}
	text, err := json.Marshal(list[0])
	if err != nil {
		return row.Null, err
	}
	return row.ParseText(row.T(row.JSONB), string(text))
}

// erasures is erasures(relation).
func (p *Procedures) erasures(args []row.Value) (row.Value, error) {
	rel, err := p.deletable(args[0].Int())
	if err != nil {
		return row.Null, err
	}
	return jsonList(p.erasureStates(func(e *catalog.Erasure) bool { return e.Topic == rel.Topic }))
}
