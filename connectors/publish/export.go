package publish

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/iceberg"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file runs a publication with format = 'iceberg'. Every commit_every, it takes one version of the database and exports each member,
// which is one relation of the publication, to its Iceberg table. One such export of all members is a round.

// sourceProperty is the name of the log's property that stores iceberg.Source.Database, the id of this database in Iceberg tables.
const sourceProperty = "iceberg/source"

// CheckExport checks the options of a publication to Iceberg. starts is true if the statement lets it begin to export.
func (p *Publisher) CheckExport(pub *catalog.Publication, starts bool) error {
	if starts && p.o.Iceberg.Catalog == "" {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "format = 'iceberg' needs a catalog").
			WithHint("Start the server with --iceberg-catalog URL, or with --iceberg-catalog file:///path for a local folder.")
	}
	if duration(pub, "commit_every") == 0 {
		return errs.SQL(codes.InvalidParameterValue, "parameter \"commit_every\" must be between 1 millisecond and 1 hour")
	}
	if starts {
		return p.o.Iceberg.CheckFolder()
	}
	return nil
}

// exporter exports the relations (members) of a publication to Iceberg. A member that fails does not hold up the others.
type exporter struct {
	*job
	lake    *iceberg.Lake
	tables  []*iceberg.Exporter // by member
	unsaved []int64             // by member: changes that the stored progress does not count yet
	stored  time.Time
}

// export runs until ctx ends or the publication has another definition.
func (j *job) export(ctx context.Context) error {
	source, err := j.source(ctx)
	if err != nil {
		return err
	}
	pub := j.publication
	e := &exporter{job: j, lake: &iceberg.Lake{Config: j.o.Iceberg, Confirm: j.term.Confirm}, unsaved: make([]int64, len(j.members))}
	defer e.lake.Close()
	for _, m := range j.members {
		e.tables = append(e.tables, iceberg.NewExporter(e.lake, j.o.Bus.Feed, iceberg.Target{Member: m, Source: source, Owner: pub.OwnerID(),
			TakeOver: pub.Option("take_over"), Nulls: pub.Option("on_unsupported") == "null", PartitionBy: pub.Option("partition_by"),
			Structs: log.LevelOf(j.o.Log) >= log.LevelExact, Dir: filepath.Join(j.o.ExportDir, fmt.Sprint(m.ID))}))
	}
	backoff := clock.Backoff{First: firstPause}
	for {
		began := time.Now()
		defined, err := e.round(ctx)
		if !defined || ctx.Err() != nil {
			return err
		}
		wait := duration(pub, "commit_every") - time.Since(began)
		j.report(&j.writeFault, err)
		if err == nil {
			backoff.Reset()
		} else {
			e.lake.Close()
			wait = retryAfter(&backoff, time.Since(began), duration(pub, "commit_every"))
		}
		select {
		case <-time.After(wait):
		case <-j.hurry:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// retryAfter returns how long to wait after a failed export that lasted for took. The wait is longer after a costly attempt, but it is
// bounded, because the attempt may only have been waiting for a node or a store.
func retryAfter(backoff *clock.Backoff, took, every time.Duration) time.Duration {
	backoff.Longest = max(longestPause, every)
	return min(backoff.Next()+took, backoff.Longest)
}

// source identifies this database to Iceberg tables.
func (j *job) source(ctx context.Context) (s iceberg.Source, err error) {
	if s.Database = string(j.o.Log.Properties().Values[sourceProperty]); s.Database == "" {
		err = j.term.Log.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
			s.Database = cmp.Or(string(p.Values[sourceProperty]), rand.Text()[:12])
			return map[string][]byte{sourceProperty: []byte(s.Database)}, nil
		})
	}
	s.Forks = j.o.Log.History().Forks
	return s, err
}

// round exports all relations of the publication at one Position. defined is false when the job must end or start again.
func (e *exporter) round(ctx context.Context) (defined bool, err error) {
	need := views.Need{At: e.o.Log.End(), Shared: true}
	for _, m := range e.members {
		need.Views = append(need.Views, m.Relation, m.Published())
	}
	held, err := e.o.Bus.Versions.AcquireFor(ctx, need)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, held.Release()) }()
	v := held.Value
	if !e.definedBy(v.Catalog) {
		return false, nil
	}
	shards, release := e.holdShards(v)
	defer release()
	all, made := time.Since(e.stored) >= storeEvery, map[delta.RelationID]*progress{}
	var failed error
	for i, m := range e.members {
		stored := e.ledger.of(m)
		err := guarded(ctx, func(ctx context.Context) error { return e.exportMember(ctx, v, i, shards[m.ID]) })
		if err != nil && failed == nil && ctx.Err() == nil {
			failed = err
			e.report(&e.writeFault, err) // Report it at once, because the other members may take as long to fail.
		} else if err == nil && (all || e.unsaved[i] > 0 || stored.Place.Snapshot) {
			made[m.ID] = &progress{Place: feed.Place{After: v.At}, Changes: stored.Changes + e.unsaved[i]}
			e.unsaved[i] = 0
		}
	}
	if len(made) > 0 {
		if err := e.ledger.commit(ctx, e.term.Log, newOutput(), made); err != nil {
			return false, err
		}
	}
	if all {
		e.stored = time.Now()
	}
	if failed == nil && ctx.Err() == nil {
		e.written.Store(new(v.At))
	}
	return true, failed
}

// uploads returns the service by which the exporting node asks each node of a sharded cluster to upload its own rows.
func (p *Publisher) uploads() dist.Service {
	return dist.Service{Method: "publish.Upload", Answer: func(ctx context.Context, v *version.Version, request []byte) ([]byte, error) {
		return iceberg.Upload(ctx, p.o.Iceberg, p.o.Bus.Feed, v, request)
	}}
}

// holdShards returns, for each published relation (member) whose rows are spread over several shards, a function that calls all shards. If
// there are such members, the other nodes keep their version at v.At until release is called.
func (e *exporter) holdShards(v *version.Version) (byMember map[delta.RelationID]iceberg.Shards, release func()) {
	var cut *dist.Cut
	byMember, release = map[delta.RelationID]iceberg.Shards{}, func() {}
	for _, m := range e.members {
		if rel, ok := v.Catalog.ByID(m.Relation); !ok || !e.o.Shards.Partial() || !v.Catalog.Sharded(rel) {
			continue
		}
		if cut == nil {
			cut = e.o.Shards.At(v.At)
			cut.HoldAll()
			release = cut.Release
		}
		byMember[m.ID] = func(ctx context.Context, request []byte) ([][]byte, error) {
			return cut.Call(ctx, v, e.uploads(), request)
		}
	}
	return byMember, release
}

func (e *exporter) exportMember(ctx context.Context, v *version.Version, i int, shards iceberg.Shards) error {
	rel, ok := v.Catalog.ByID(e.members[i].Relation)
	if !ok {
		return errs.New(errs.Internal, "relation %d of a publication does not exist", e.members[i].Relation)
	}
	err := e.o.Allowed(e.publication.OwnerID(), rel, "")
	if err == nil && rel.Kind == catalog.MaterializedView && v.View(rel.ID).Broken == nil {
		err = e.o.Views.FlushReached(v.At, rel.ID)
	}
	if err == nil {
		var changes int64
		changes, err = e.tables[i].Export(ctx, v, rel, shards)
		e.unsaved[i] += changes
	}
	if err != nil {
		return fmt.Errorf("%s: %w", rel.Name, err)
	}
	return nil
}

// sweepExports removes the local files of relations that are no longer published.
func (p *Publisher) sweepExports(snap *catalog.Snapshot) (err error) {
	entries, _ := os.ReadDir(p.o.ExportDir) // most servers have none
	for _, e := range entries {
		if id, invalid := strconv.ParseUint(e.Name(), 10, 32); invalid == nil && snap.MemberByID(delta.RelationID(id)) == nil {
			err = errors.Join(err, os.RemoveAll(filepath.Join(p.o.ExportDir, e.Name())))
		}
	}
	return err
}
