package iceberg

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	ice "github.com/apache/iceberg-go"
	iceio "github.com/apache/iceberg-go/io"
	"github.com/apache/iceberg-go/table"
	"github.com/google/uuid"

	"github.com/miracledb/miracledb/log"
)

const (
	formatVersion = 2
	// manifestFiles is the number of files from which a manifest is carried over instead of being merged with the new one.
	manifestFiles = 100
	// rowsKind ends the names of the data files that this package writes.
	rowsKind = "miracledb"
)

// commit is the next snapshot of a table while it is being built.
type commit struct {
	*Exporter
	table  *table.Table
	fs     iceio.WriteFileIO
	layout layout
	// timeout cancels the work.
	timeout *time.Timer
	// shards is nil unless other nodes have some of the rows.
	shards Shards

	added   []ice.DataFile
	removed map[string]bool
	// uploads are all files that were begun. proposed says that the catalog may have taken them.
	uploads  []*upload
	proposed bool
}

// alive postpones the timeout.
func (c *commit) alive() { c.timeout.Reset(stallTimeout) }

// upload is a file that is being written.
type upload struct {
	file   iceio.FileWriter
	path   string
	size   int64
	alive  func()
	closed bool
}

func (u *upload) Write(p []byte) (int, error) {
	n, err := u.file.Write(p)
	u.size += int64(n)
	u.alive()
	return n, err
}

func (u *upload) Close() error {
	u.closed = true
	return u.file.Close()
}

// create begins a file with a UUID in its name. Some catalogs accept only the forms of names that Java's library gives.
func (c *commit) create(prefix, suffix string) (*upload, error) {
	u := &upload{path: strings.TrimSuffix(c.table.Location(), "/") + "/" + prefix + uuid.NewString() + suffix, alive: c.alive}
	var err error
	if u.file, err = c.fs.Create(u.path); err == nil {
		c.uploads = append(c.uploads, u)
	}
	return u, err
}

// discard removes the uploads that no snapshot can refer to. What it cannot remove is an orphan file, as after a crash.
func (c *commit) discard() {
	for _, u := range c.uploads {
		if !u.closed {
			_ = u.Close()
		}
		if !c.proposed || c.removed[u.path] {
			_ = c.fs.Remove(u.path)
		}
	}
	c.added, c.removed, c.uploads, c.proposed = nil, map[string]bool{}, nil, false
}

// manifest is one of the current snapshot, with its live entries.
type manifest struct {
	ice.ManifestFile
	entries []ice.ManifestEntry
}

// readManifests brings Exporter.manifests to the table's current snapshot.
func (c *commit) readManifests() error {
	var files []ice.ManifestFile
	if current := c.table.CurrentSnapshot(); current != nil {
		var err error
		if files, err = current.Manifests(c.fs); err != nil {
			return err
		}
	}
	known := map[string][]ice.ManifestEntry{}
	for _, m := range c.manifests {
		known[m.FilePath()] = m.entries
	}
	var all []manifest
	for _, f := range files {
		entries, ok := known[f.FilePath()]
		if !ok {
			for e, err := range f.Entries(c.fs, true) {
				if err != nil {
					return err
				}
				entries = append(entries, e)
			}
			c.alive()
		}
		all = append(all, manifest{f, entries})
	}
	c.manifests = all
	return nil
}

// files lists the data and delete files of the current snapshot.
func (c *commit) files() (files []ice.DataFile) {
	for _, m := range c.manifests {
		for _, e := range m.entries {
			files = append(files, e.DataFile())
		}
	}
	return files
}

// clear makes the commit replace all rows.
func (c *commit) clear() {
	for _, f := range c.files() {
		c.removed[f.FilePath()] = true
	}
}

// writeManifests returns the manifests of the new snapshot. Only small ones, and those in which an entry changes, are written again.
func (c *commit) writeManifests(id int64, schema *ice.Schema) (list []ice.ManifestFile, err error) {
	repaired, err := c.repairBounds()
	if err != nil {
		return nil, err
	}
	changes := func(e ice.ManifestEntry) bool {
		return c.removed[e.DataFile().FilePath()] || repaired[e.DataFile().FilePath()] != nil
	}
	type group struct {
		spec    int
		content ice.ManifestContent
	}
	groups := map[group][]ice.ManifestEntry{}
	for _, m := range c.manifests {
		if len(m.entries) >= manifestFiles && !slices.ContainsFunc(m.entries, changes) {
			list = append(list, m.ManifestFile)
			continue
		}
		g := group{int(m.PartitionSpecID()), m.ManifestContent()}
		for _, e := range m.entries {
			if f := repaired[e.DataFile().FilePath()]; f != nil {
				e = ice.NewManifestEntry(ice.EntryStatusEXISTING, new(e.SnapshotID()), new(e.SequenceNum()), e.FileSequenceNum(), f)
			}
			groups[g] = append(groups[g], e)
		}
	}
	for _, f := range c.added {
		g := group{int(f.SpecID()), ice.ManifestContentData}
		if f.ContentType() != ice.EntryContentData {
			g.content = ice.ManifestContentDeletes
		}
		groups[g] = append(groups[g], ice.NewManifestEntry(ice.EntryStatusADDED, &id, nil, nil, f))
	}
	for g, entries := range groups {
		m, err := c.writeManifest(id, schema, g.spec, g.content, entries)
		if err != nil {
			return nil, err
		}
		list = append(list, m)
	}
	return list, nil
}

func (c *commit) writeManifest(id int64, schema *ice.Schema, specID int, content ice.ManifestContent, entries []ice.ManifestEntry) (ice.ManifestFile, error) {
	spec := c.table.Metadata().PartitionSpecByID(specID)
	if spec == nil {
		return nil, fmt.Errorf("the table has no partition spec %d", specID)
	}
	out, err := c.create("metadata/", "-m0.avro")
	if err != nil {
		return nil, err
	}
	w, err := ice.NewManifestWriter(formatVersion, out, *spec, schema, id, ice.WithManifestWriterContent(content))
	for i := 0; err == nil && i < len(entries); i++ {
		switch e := entries[i]; {
		case e.SnapshotID() == id:
			err = w.Add(e)
		case c.removed[e.DataFile().FilePath()]:
			err = w.Delete(e)
		default:
			err = w.Existing(e)
		}
	}
	if err != nil {
		return nil, err
	}
	if err := errors.Join(w.Close(), out.Close()); err != nil {
		return nil, err
	}
	return w.ToManifestFile(out.path, out.size)
}

// summary has the counts that engines plan with.
func (c *commit) summary(at log.Position) ice.Properties {
	counts := map[string]int64{"total-records": 0, "total-data-files": 0, "total-delete-files": 0, "total-position-deletes": 0, "total-equality-deletes": 0, "total-files-size": 0}
	count := func(prefix string, f ice.DataFile) {
		files, rows := "-data-files", "-records"
		switch f.ContentType() {
		case ice.EntryContentPosDeletes:
			files, rows = "-delete-files", "-position-deletes"
		case ice.EntryContentEqDeletes:
			files, rows = "-delete-files", "-equality-deletes"
		}
		counts[prefix+files]++
		counts[prefix+rows] += f.Count()
		counts[prefix+"-files-size"] += f.FileSizeBytes()
	}
	for _, f := range c.added {
		count("added", f)
	}
	for _, f := range append(c.files(), c.added...) {
		if !c.removed[f.FilePath()] {
			count("total", f)
		}
	}
	summary := ice.Properties{positionProperty: at.String(), boundsProperty: "checked"}
	for name, n := range counts {
		summary[name] = strconv.FormatInt(n, 10)
	}
	return summary
}

// nextSchema returns the layout's schema, and the updates that make it the current one.
func (c *commit) nextSchema() (*ice.Schema, []table.Update) {
	schemas := c.table.Schemas()
	next := c.layout.schema(slices.Max(slices.Collect(maps.Keys(schemas))) + 1)
	if next.Equals(c.table.Schema()) {
		return c.table.Schema(), nil
	}
	for id, s := range schemas {
		if s.Equals(next) {
			return s, []table.Update{table.NewSetCurrentSchemaUpdate(id)}
		}
	}
	return next, []table.Update{table.NewAddSchemaUpdate(next), table.NewSetCurrentSchemaUpdate(-1)}
}

// propose commits the snapshot as the relation's state at a Position. Afterwards c builds the next one.
func (c *commit) propose(ctx context.Context, operation table.Operation, at log.Position) error {
	c.added = slices.DeleteFunc(c.added, func(f ice.DataFile) bool { return c.removed[f.FilePath()] })
	meta := c.table.Metadata()
	schema, updates := c.nextSchema()
	s := &table.Snapshot{SnapshotID: rand.Int64(), SequenceNumber: meta.LastSequenceNumber() + 1, TimestampMs: max(time.Now().UnixMilli(), meta.LastUpdatedMillis()),
		SchemaID: &schema.ID, Summary: &table.Summary{Operation: operation, Properties: c.summary(at)}}
	if parent := c.table.CurrentSnapshot(); parent != nil {
		s.ParentSnapshotID = &parent.SnapshotID
	}
	manifests, err := c.writeManifests(s.SnapshotID, schema)
	if err != nil {
		return err
	}
	out, err := c.create(fmt.Sprintf("metadata/snap-%d-0-", s.SnapshotID), ".avro")
	if err != nil {
		return err
	}
	if err := errors.Join(ice.WriteManifestList(formatVersion, out, s.SnapshotID, s.ParentSnapshotID, &s.SequenceNumber, 0, manifests), out.Close()); err != nil {
		return err
	}
	s.ManifestList = out.path
	properties := c.claim()
	properties[positionProperty], properties[fieldsProperty] = at.String(), c.layout.ids()
	properties[labelsProperty] = c.labels()
	updates = append(updates, table.NewAddSnapshotUpdate(s), table.NewSetSnapshotRefUpdate(table.MainBranch, s.SnapshotID, table.BranchRef, -1, -1, -1),
		table.NewSetPropertiesUpdate(properties))
	requirements := []table.Requirement{table.AssertTableUUID(meta.TableUUID()), table.AssertRefSnapshotID(table.MainBranch, s.ParentSnapshotID),
		table.AssertCurrentSchemaID(c.table.Schema().ID), table.AssertLastAssignedFieldID(meta.LastColumnID())}
	if err := c.lake.confirm(ctx); err != nil {
		return err
	}
	c.proposed = true
	next, location, err := c.lake.catalog.CommitTable(ctx, c.table.Identifier(), requirements, updates)
	if err != nil {
		now := c.reconcile(ctx, s)
		if now == nil {
			return fmt.Errorf("committing to the Iceberg catalog: %w", err)
		}
		next, location = now.Metadata(), now.MetadataLocation()
	}
	c.discard()
	c.table = table.New(c.table.Identifier(), next, location, c.table.FS, c.lake.catalog)
	c.removeRejected()
	c.dropOldMetadata(meta)
	return nil
}
