package iceberg

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	ice "github.com/apache/iceberg-go"
	icecatalog "github.com/apache/iceberg-go/catalog"
	iceio "github.com/apache/iceberg-go/io"
	"github.com/apache/iceberg-go/table"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// catalogTimeout bounds connecting and loading a table. stallTimeout bounds any later time without progress.
	catalogTimeout, stallTimeout = 20 * time.Second, 5 * time.Minute
	// recheckEvery is how often the table of a relation without changes is loaded, which finds what others have done to it.
	recheckEvery = 10 * time.Minute
)

// The properties of an exported table: see docs/internals/format/iceberg.md.
const (
	sourceProperty   = "miracledb.source"
	positionProperty = "miracledb.position"
	relationProperty = "miracledb.relation"
	originProperty   = "miracledb.origin"
	ownerProperty    = "miracledb.owner"
	streamProperty   = "miracledb.stream"
	fieldsProperty   = "miracledb.fields"
	structsProperty  = "miracledb.structs"
	labelsProperty   = "miracledb.labels"
	// boundsProperty is in the summaries of snapshots only.
	boundsProperty = "miracledb.bounds"
)

// Source identifies the database that writes a table. A restored copy is another source than its original.
type Source struct {
	// Database is random, and Forks are the restores that its log descends from.
	Database string
	Forks    []log.Fork
}

func (s Source) String() string {
	if len(s.Forks) == 0 {
		return s.Database
	}
	return s.Database + "/" + s.Forks[len(s.Forks)-1].Timeline
}

// left returns the last sequence that this source shares with another; ok is false unless it descends from that one.
func (s Source) left(other string) (sequence uint64, ok bool) {
	for i, f := range s.Forks {
		if (Source{s.Database, s.Forks[:i]}).String() == other {
			return f.At.After, true
		}
	}
	return 0, false
}

// Target says which table a member of a publication is exported to, and how.
type Target struct {
	Member *catalog.Member
	Source Source
	Owner  uint32
	// TakeOver is another source whose table may be continued.
	TakeOver string
	// Nulls writes NULL for a value that Iceberg cannot store, instead of failing.
	Nulls bool
	// Structs gives a new table structs for composite types. An existing table stays as it was created.
	Structs bool
	// PartitionBy is "day" or "hour" if the files of a stream with an event time are partitioned by that.
	PartitionBy string
	// Dir is a local directory for this member alone. Losing it costs one export of all rows.
	Dir string
}

// Exporter exports one relation. It is for one goroutine at a time.
type Exporter struct {
	lake   *Lake
	feed   *feed.Feed
	target Target
	rel    *catalog.Relation

	// at is the Position that the table is known to have, and checked when it was last loaded. An error makes checked zero.
	at      log.Position
	checked time.Time

	manifests []manifest
	mirror    *mirrorState // nil: it is read from Dir
	// proposals are the failed commits that may still take effect.
	proposals []proposal
	// unexpired is how many snapshots the last expiry left: tags can keep more than are wanted.
	unexpired int
}

// NewExporter starts nothing.
func NewExporter(lake *Lake, changes *feed.Feed, target Target) *Exporter {
	return &Exporter{lake: lake, feed: changes, target: target}
}

// Export brings the table to a version, and returns the number of changes that it wrote. After an error the table is at that version or where
// it was. A view's rows at the version must be durable. shards is nil if this node has all rows.
func (e *Exporter) Export(ctx context.Context, v *version.Version, rel *catalog.Relation, shards Shards) (changes int64, err error) {
	checked := e.checked
	e.checked = (time.Time{})
	if rel == e.rel && time.Since(checked) < recheckEvery && (v.At == e.at || shards == nil && e.unchanged(ctx, v)) {
		err = e.mirror.advance(e.target.Dir, v.At)
	} else {
		e.rel, checked = rel, time.Now()
		err = e.withCommit(ctx, func(ctx context.Context, c *commit) (err error) {
			c.shards = shards
			changes, err = c.export(ctx, v)
			return err
		})
	}
	if err == nil {
		e.at, e.checked = v.At, checked
	}
	return changes, err
}

var errChanged = errors.New("the relation has changed")

// unchanged reports whether the relation is known to have had no change since the last export.
func (e *Exporter) unchanged(ctx context.Context, v *version.Version) bool {
	if e.rel.OnlyAdds() {
		return e.feed.StreamRows(ctx, v, e.rel, e.at, e.at, func(row.Row) error { return errChanged }) == nil
	}
	from, err := e.feed.Resume(ctx, e.rel, e.at.String()+e.feed.MarkOf(e.rel, true))
	return err == nil && e.feed.Changes(ctx, v, feed.ShapeOf(e.rel), from, func(feed.Change) error { return errChanged }) == nil
}

// withCommit connects, and calls work with an empty commit. It cancels work that stalls, and removes the uploads that were not proposed.
func (e *Exporter) withCommit(ctx context.Context, work func(context.Context, *commit) error) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := errs.New(errs.Unavailable, "the Iceberg catalog or its object store does not answer")
	timeout := time.AfterFunc(catalogTimeout, func() { cancel(stalled) })
	defer timeout.Stop()
	defer func() {
		if err != nil && context.Cause(ctx) == error(stalled) {
			err = stalled
		}
	}()
	if ctx, err = e.lake.connect(ctx); err != nil {
		return err
	}
	c := &commit{Exporter: e, removed: map[string]bool{}, timeout: timeout}
	defer c.discard()
	return work(ctx, c)
}

func (c *commit) export(ctx context.Context, v *version.Version) (changes int64, err error) {
	if err := c.open(ctx); err != nil {
		return 0, err
	}
	c.alive()
	c.removeRejected()
	at, err := c.exported(v)
	if err != nil {
		return 0, err
	}
	if c.rel.OnlyAdds() {
		changes, err = c.exportStream(ctx, v, at)
	} else {
		changes, err = c.exportMirror(ctx, v)
	}
	if err != nil {
		return 0, err
	}
	return changes, c.expire(ctx)
}

// claim returns the properties that say whose table it is.
func (e *Exporter) claim() ice.Properties {
	return ice.Properties{sourceProperty: e.target.Source.String(), relationProperty: fmt.Sprint(e.rel.ID), originProperty: fmt.Sprint(e.target.Member.Origin),
		ownerProperty: fmt.Sprint(e.target.Owner), streamProperty: fmt.Sprint(e.rel.OnlyAdds())}
}

// is reports whether a property of the table has the value that this exporter gives it.
func (c *commit) is(property string) bool {
	return c.table.Properties()[property] == c.claim()[property]
}

// current reports whether the table needs no commit for its schema, properties or bounds.
func (c *commit) current() bool {
	_, updates := c.nextSchema()
	return len(updates) == 0 && c.is(sourceProperty) && c.is(relationProperty) && c.is(originProperty) && c.is(ownerProperty) &&
		c.table.Properties()[fieldsProperty] == c.layout.ids() && c.boundsChecked() && (!c.rel.AppendOnly || c.table.Properties()[labelsProperty] == c.labels())
}

// load finds the table and its file system. create makes a missing one with the layout.
func (c *commit) load(ctx context.Context, create bool) (err error) {
	name := strings.Split(c.target.Member.Table, ".")
	c.table, err = c.lake.catalog.LoadTable(ctx, name)
	if errors.Is(err, icecatalog.ErrNoSuchTable) || errors.Is(err, icecatalog.ErrNoSuchNamespace) {
		if !create {
			return errs.New(errs.Conflict, "this node's catalog lacks table %s: give all nodes the same --iceberg-catalog", c.target.Member.Table)
		}
		c.table, err = c.createTable(ctx, name)
	}
	if err != nil {
		return errs.New(errs.Unavailable, "opening Iceberg table %s: %w", c.target.Member.Table, err)
	}
	fs, err := c.table.FS(ctx)
	if err != nil {
		return err
	}
	var ok bool
	if c.fs, ok = fs.(iceio.WriteFileIO); !ok {
		return errs.New(errs.Unsupported, "cannot write to %s", c.table.Location())
	}
	return nil
}

// open loads the table or creates it, and finds its layout.
func (c *commit) open(ctx context.Context) error {
	if c.layout = layoutOf(c.rel, c.firstProperties(), ice.NewSchema(0), nil, 0); len(c.layout) == 0 {
		return errs.New(errs.Unsupported, "an Iceberg table needs at least one column")
	}
	if err := c.load(ctx, true); err != nil {
		return err
	}
	var ids map[int]int
	if text := c.table.Properties()[fieldsProperty]; text != "" && c.is(relationProperty) {
		if err := json.Unmarshal([]byte(text), &ids); err != nil {
			return errs.New(errs.Corrupt, "table property %s: %w", fieldsProperty, err)
		}
	}
	c.layout = layoutOf(c.rel, c.table.Properties(), c.table.Schema(), ids, c.table.Metadata().LastColumnID())
	return nil
}

// firstProperties returns the properties with which a table is created.
func (e *Exporter) firstProperties() ice.Properties {
	properties := e.claim()
	properties[structsProperty], properties[table.PropertyFormatVersion] = fmt.Sprint(e.target.Structs), fmt.Sprint(formatVersion)
	properties[table.MetadataDeleteAfterCommitEnabledKey], properties[table.MetadataPreviousVersionsMaxKey] = "true", "20"
	return properties
}

func (c *commit) createTable(ctx context.Context, name table.Identifier) (*table.Table, error) {
	if err := c.lake.confirm(ctx); err != nil {
		return nil, err
	}
	var refused error
	for depth := 1; depth < len(name); depth++ { // a catalog may refuse this although the namespace exists
		if refused = c.lake.catalog.CreateNamespace(ctx, name[:depth], nil); errors.Is(refused, icecatalog.ErrNamespaceAlreadyExists) {
			refused = nil
		}
	}
	created, err := c.lake.catalog.CreateTable(ctx, name, c.layout.schema(0), icecatalog.WithProperties(c.firstProperties()))
	if err != nil {
		return nil, errors.Join(refused, err)
	}
	return created, nil
}

// ownSummary returns the summary of the newest snapshot that an exporter has committed, among the current one and its ancestors, or nil.
func (c *commit) ownSummary() ice.Properties {
	for s := c.table.CurrentSnapshot(); s != nil; s = c.table.SnapshotByID(*s.ParentSnapshotID) {
		if s.Summary != nil && s.Summary.Properties[positionProperty] != "" {
			return s.Summary.Properties
		} else if s.ParentSnapshotID == nil {
			break
		}
	}
	return nil
}

// exported checks that this member may write the table, and returns the Position up to which the table has this source's commits.
func (c *commit) exported(v *version.Version) (at log.Position, err error) {
	properties, name := c.table.Properties(), c.target.Member.Table
	refuse := func(format string, args ...any) (log.Position, error) {
		return at, errs.New(errs.Conflict, "table %s of the Iceberg catalog %s: drop or rename it there, or set another namespace", name, fmt.Sprintf(format, args...))
	}
	text := cmp.Or(c.ownSummary()[positionProperty], properties[positionProperty]) // somebody may have rolled the table back
	if text != "" {
		if at, err = delta.ParsePosition(text); err != nil {
			return refuse("has an invalid %s", positionProperty)
		}
	}
	source, stream := properties[sourceProperty], properties[streamProperty] == "true"
	forked, descends := c.target.Source.left(source)
	related := (descends || c.is(sourceProperty)) && (c.is(relationProperty) || c.is(originProperty))
	switch {
	case source == "":
		return refuse("was not created by a publication")
	case c.table.Metadata().Version() != formatVersion:
		return refuse("has format version %d", c.table.Metadata().Version())
	case !c.is(sourceProperty) && source != c.target.TakeOver:
		return at, errs.New(errs.Conflict, "table %s of the Iceberg catalog belongs to another database, or to the original of this restored copy: "+
			"set another namespace or, if that one has stopped for good, take_over = '%s'", name, source)
	case stream && !related && text != "":
		return refuse("has the rows of another stream")
	case !related && !c.is(ownerProperty):
		return refuse("was written for another role")
	case !related:
		return log.Position{}, nil
	case descends:
		at.Sequence = min(at.Sequence, forked)
	case v.At.Less(at):
		return at, errs.New(errs.Conflict, "table %s of the Iceberg catalog is at position %v, ahead of this server", name, at)
	}
	return at, nil
}
