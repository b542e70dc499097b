package http

import (
	"cmp"
	"context"
	"net/http"
	"regexp"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

type relation struct {
	Schema  string         `json:"schema"`
	Name    string         `json:"name"`
	Kind    catalog.Kind   `json:"kind"`
	Columns []schemaColumn `json:"columns"`
	Key     []string       `json:"key,omitempty"`
	Topic   string         `json:"topic,omitempty"`
	Query   string         `json:"query,omitempty"`
	Comment string         `json:"comment,omitempty"`
	Indexes []schemaIndex  `json:"indexes,omitempty"`
	// References are foreign keys.
	References []foreignKey `json:"references,omitempty"`
	Reads      []string     `json:"reads,omitempty" doc:"the relations that a view reads"`
	Internal   bool         `json:"internal,omitempty" doc:"whether the server uses it internally"`
	Rows       *int64       `json:"rows,omitempty" doc:"an estimate; absent where rows are not counted"`
	Bytes      int64        `json:"bytes,omitempty"`
	Changed    *time.Time   `json:"changed,omitempty" doc:"when a row changed last"`
	Rejected   *int64       `json:"rejected,omitempty" doc:"number of records in the relation's __rejected"`
	Lag        int64        `json:"lag_ms,omitempty" doc:"age of the oldest append that a materialized view has not applied"`
	Stopped    string       `json:"stopped,omitempty" doc:"why a materialized view has stopped"`
}

type schemaColumn struct {
	Name    string `json:"name"`
	Type    string `json:"type"`
	NotNull bool   `json:"not_null,omitempty"`
	Key     bool   `json:"key,omitempty" doc:"part of the primary key"`
	Default string `json:"default,omitempty"`
	Comment string `json:"comment,omitempty"`
}

type schemaIndex struct {
	Name    string   `json:"name"`
	Columns []string `json:"columns"`
	Unique  bool     `json:"unique,omitempty"`
}

type foreignKey struct {
	Name     string   `json:"name"`
	Columns  []string `json:"columns"`
	Schema   string   `json:"schema"`
	Table    string   `json:"table"`
	Referred []string `json:"referred"`
}

type schemaOutput struct {
	Body struct {
		Relations  []relation `json:"relations" doc:"those on which the caller has a privilege"`
		SearchPath []string   `json:"search_path" doc:"the schemas in which the caller's queries look for a name"`
		Freshness
	}
}

func registerSchema(api huma.API, o Options) {
	changes := &changes{o: &o}
	huma.Register(api, huma.Operation{OperationID: "schema", Method: http.MethodGet, Path: "/v1/schema",
		Summary: "List relations, their columns, sizes and last changes"}, func(ctx context.Context, _ *struct{}) (*schemaOutput, error) {
		v, err := o.viewer(ctx)
		if err != nil {
			return nil, failure(err)
		}
		out := &schemaOutput{}
		out.Body.SearchPath = append([]string{}, v.SearchPath...)
		out.Body.Relations = []relation{}
		held, ok := o.Versions.Newest()
		if !ok {
			return nil, failure(version.ErrRecovering)
		}
		defer func() { _ = held.Release() }()
		out.Body.Freshness = FreshnessOf(ctx, o.Log, held.Value.At)
		snap := o.Catalog.Current().In(catalog.DatabaseID)
		for _, rel := range snap.Relations() {
			if rel.Kind == catalog.System || !v.Sees(rel) {
				continue
			}
			r := describe(snap, rel)
			if v.measures(rel) {
				r.measure(&o, snap, rel)
			}
			version.Inspect(o.Versions, rel, func(at *version.Version) {
				if v.measures(rel) {
					r.Changed = changes.last(at, rel)
				}
				r.Stopped = cmp.Or(v.Reason(rel, at.View(rel.ID).Broken), v.Failure(at, rel))
				if rel.Kind == catalog.MaterializedView {
					r.Lag = lagOf(o.Log, at.At)
				}
			})
			out.Body.Relations = append(out.Body.Relations, r)
		}
		return out, nil
	})
	registerCompletion(api)
}

// describe is what a relation's definition says.
func describe(snap *catalog.Snapshot, rel *catalog.Relation) relation {
	r := relation{Schema: rel.Schema, Name: rel.Name, Kind: rel.Kind, Topic: rel.TopicName, Query: storedQualifier.ReplaceAllString(rel.Query, ""), Comment: rel.Comment,
		Internal: log.IsInternalTopic(rel.TopicName)}
	names := func(places []int) []string {
		out := make([]string, len(places))
		for i, p := range places {
			out[i] = rel.NameOf(p)
		}
		return out
	}
	key := make([]bool, len(rel.Columns))
	for _, i := range rel.Key {
		key[i] = true
	}
	r.Key = names(rel.Key)
	for i, c := range rel.Columns {
		if !c.Hidden {
			r.Columns = append(r.Columns, schemaColumn{c.Name, c.Type.String(), c.NotNull, key[i], c.Expression(), c.Comment})
		}
	}
	for i := range rel.Indexes {
		x := &rel.Indexes[i]
		r.Indexes = append(r.Indexes, schemaIndex{x.Name, names(x.Columns), x.Unique})
	}
	for _, fk := range rel.ForeignKeys {
		parent, ok := snap.ByID(fk.Table)
		if !ok {
			continue
		}
		ref := foreignKey{Name: fk.Name, Columns: names(fk.Columns), Schema: parent.Schema, Table: parent.Name}
		for _, p := range fk.Referred {
			ref.Referred = append(ref.Referred, parent.NameOf(p))
		}
		r.References = append(r.References, ref)
	}
	if rel.Kind == catalog.MaterializedView || rel.Kind == catalog.View {
		for _, id := range rel.DependsOn {
			if from, ok := snap.ByID(id); ok {
				r.Reads = append(r.Reads, qualified(from))
			}
		}
	}
	return r
}

// qualified is a relation's name as queries may write it, with its schema where that is not public.
func qualified(rel *catalog.Relation) string {
	if rel.Schema == "public" {
		return rel.Name
	}
	return rel.Schema + "." + rel.Name
}

// measure adds the relation's size and how many records it has refused.
func (r *relation) measure(o *Options, snap *catalog.Snapshot, rel *catalog.Relation) {
	switch rel.Kind {
	case catalog.Table, catalog.Stream, catalog.MaterializedView, catalog.Rejected:
		rows, bytes := o.Size(rel)
		r.Rows, r.Bytes = &rows, bytes
	case catalog.Raw:
		if t, ok := o.Log.TopicByID(rel.Topic); ok {
			rows := records(o.Log, &t)
			r.Rows = &rows
		}
	}
	if rejected, ok := snap.RejectedOf(rel.ID); ok && rejected.ID != rel.ID {
		rows, _ := o.Size(rejected)
		r.Rejected = &rows
	}
}

// storedQualifier matches a catalog.Routine.Qualifier, which means nothing to a reader.
var storedQualifier = regexp.MustCompile(`"routine [0-9]+"\.`)
