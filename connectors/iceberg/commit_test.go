package iceberg

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	ice "github.com/apache/iceberg-go"
	icecatalog "github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/catalog/rest"
	"github.com/apache/iceberg-go/table"

	"github.com/miracledb/miracledb/connectors/nested"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// delivery passes a commit to the catalog.
type delivery func() error

// relayedCatalog lets relay decide when a commit is delivered, and what its sender is told.
type relayedCatalog struct {
	icecatalog.Catalog
	relay  func(delivery) error
	noLoad bool
}

func (r *relayedCatalog) LoadTable(ctx context.Context, name table.Identifier) (*table.Table, error) {
	if r.noLoad {
		return nil, rest.ErrServiceUnavailable
	}
	return r.Catalog.LoadTable(ctx, name)
}

func (r *relayedCatalog) CommitTable(ctx context.Context, name table.Identifier, needs []table.Requirement, updates []table.Update) (meta table.Metadata, at string, err error) {
	deliver := func() (err error) {
		meta, at, err = r.Catalog.CommitTable(ctx, name, needs, updates)
		return err
	}
	if r.relay == nil {
		err = deliver()
	} else {
		err = r.relay(deliver)
	}
	return meta, at, err
}

// openCommit returns the first commit of a local table with one column.
func openCommit(t *testing.T, column row.Type) (*commit, *relayedCatalog) {
	lake := &Lake{Config: Config{Catalog: t.TempDir()}}
	_, err := lake.connect(t.Context())
	must(t, err)
	relayed := &relayedCatalog{Catalog: lake.catalog}
	lake.catalog = relayed
	e := NewExporter(lake, nil, Target{Member: &catalog.Member{Table: "shop.t"}, Nulls: true})
	e.rel = &catalog.Relation{Kind: catalog.Stream, Columns: []catalog.Column{{Name: "v", Type: column}}}
	c := &commit{Exporter: e, removed: map[string]bool{}, timeout: time.NewTimer(time.Hour)}
	must(t, c.open(t.Context()))
	return c, relayed
}

// addFile adds a data file with the given row groups.
func addFile(t *testing.T, c *commit, groups ...[]row.Value) (ice.DataFile, *parquetFile) {
	w := &rowWriter{commit: c}
	for _, group := range groups {
		for _, v := range group {
			must(t, w.add(row.Row{v}))
		}
		must(t, w.open.flush())
	}
	written := w.open
	must(t, w.close())
	return c.added[len(c.added)-1], written
}

// appendRow commits one row as an export does, and returns its file.
func appendRow(t *testing.T, c *commit) (string, error) {
	defer c.discard()
	must(t, c.open(t.Context()))
	c.removeRejected()
	must(t, c.readManifests())
	f, _ := addFile(t, c, []row.Value{row.NewText("x")})
	return f.FilePath(), c.propose(t.Context(), table.OpAppend, log.Position{Epoch: 1, Sequence: 1})
}

// checkFiles requires that the table has a number of data files, and that they are exactly those in its folder.
func checkFiles(t *testing.T, c *commit, want int) {
	t.Helper()
	must(t, c.open(t.Context()))
	c.manifests = nil
	must(t, c.readManifests())
	stored, _ := filepath.Glob(filepath.Join(c.table.Location(), "data", "*"))
	var listed []string
	for _, f := range c.files() {
		listed = append(listed, f.FilePath())
	}
	slices.Sort(listed)
	if len(listed) != want || !slices.Equal(listed, stored) {
		t.Errorf("want %d files; the table lists %q, and its folder has %q", want, listed, stored)
	}
}

func TestFilesOfAFailedCommit(t *testing.T) {
	for _, answer := range []error{table.ErrCommitFailed, rest.ErrBadRequest, rest.ErrUnauthorized, rest.ErrForbidden, rest.ErrServiceUnavailable} {
		for _, fate := range []string{"delivered", "delivered, and the catalog is down", "delivered late", "never delivered"} {
			t.Run(fmt.Sprint(answer, ": ", fate), func(t *testing.T) {
				c, relayed := openCommit(t, row.T(row.Text))
				var late delivery
				relayed.relay = func(deliver delivery) error {
					late, relayed.noLoad = deliver, strings.HasSuffix(fate, "down")
					if strings.HasSuffix(fate, "late") || fate == "never delivered" {
						return answer
					}
					return errors.Join(deliver(), answer)
				}
				if _, err := appendRow(t, c); (err == nil) != (fate == "delivered") {
					t.Fatalf("the commit returned %v", err)
				}
				relayed.relay, relayed.noLoad = nil, false
				must(t, c.open(t.Context()))
				c.removeRejected()
				want := 2
				if fate == "delivered late" {
					must(t, late())
				} else if fate == "never delivered" {
					want = 1
				}
				_, err := appendRow(t, c)
				must(t, err)
				checkFiles(t, c, want)
			})
		}
	}
}

func TestFilesStayWhenTheirSnapshotHasExpired(t *testing.T) {
	c, relayed := openCommit(t, row.T(row.Text))
	relayed.relay = func(deliver delivery) error {
		relayed.noLoad = true
		return errors.Join(deliver(), table.ErrCommitFailed)
	}
	_, _ = appendRow(t, c)
	failed := c.proposals
	failed[0].failed = time.Now().Add(-2 * requestLife)
	relayed.relay, relayed.noLoad, c.proposals = nil, false, nil
	_, err := appendRow(t, c)
	must(t, err)
	_, _, err = relayed.CommitTable(t.Context(), c.table.Identifier(), nil, []table.Update{table.NewRemoveSnapshotsUpdate([]int64{failed[0].snapshot}, false)})
	must(t, err)
	c.proposals = failed
	_, err = appendRow(t, c)
	must(t, err)
	checkFiles(t, c, 3)
}

func TestACatalogThatKeepsRefusingLeavesNoOldFiles(t *testing.T) {
	c, relayed := openCommit(t, row.T(row.Text))
	relayed.relay = func(delivery) error { return rest.ErrForbidden }
	first, _ := appendRow(t, c)
	c.proposals[0].failed = time.Now().Add(-2 * requestLife)
	second, _ := appendRow(t, c)
	_, firstErr := os.Stat(first)
	if _, err := os.Stat(second); err != nil || firstErr == nil {
		t.Errorf("the old file: %v; the new file: %v", firstErr, err)
	}
}

// The bounds of two values are absent, or the same whether or not each value has its own row group.
func TestBoundsDoNotDependOnRowGroups(t *testing.T) {
	long := strings.Repeat("x", 5000)
	for _, d := range append(row.Descriptors(), nil) {
		kind, texts := row.NumericType(30, 2), []string{"-1.5", "0", "1e20"}
		if d != nil {
			kind, texts = row.T(d.OID), d.Samples
		}
		if kind.OID == row.Text || kind.OID == row.Bytea {
			texts = []string{"", "b", "a" + long, "z" + long}
		} else if mapped := logicalType(kind, true).Kind; mapped == nested.Text || mapped == nested.List {
			continue // it is a string
		}
		values := []row.Value{row.Null}
		for _, text := range texts {
			v, err := row.ParseText(kind, text)
			must(t, err)
			values = append(values, v)
		}
		c, _ := openCommit(t, kind)
		for _, a := range values {
			for _, b := range values {
				whole, _ := addFile(t, c, []row.Value{a, b})
				split, _ := addFile(t, c, []row.Value{a}, []row.Value{b})
				for _, bounds := range []func(ice.DataFile) map[int][]byte{ice.DataFile.LowerBoundValues, ice.DataFile.UpperBoundValues} {
					if got, want := bounds(split)[1], bounds(whole)[1]; got != nil && !bytes.Equal(got, want) {
						t.Errorf("%v, %.20q and %.20q: the bound is %q, and %q with one row group", kind, a.Text(kind), b.Text(kind), got, want)
					}
				}
			}
		}
	}
}

func TestBoundsAreKeptUnlessTheyAreUnknown(t *testing.T) {
	c, _ := openCommit(t, row.T(row.Float8))
	one := []row.Value{row.NewFloat(1)}
	if f, _ := addFile(t, c, one, []row.Value{row.Null}); len(f.UpperBoundValues()) != 1 {
		t.Error("a row group of NULLs has removed the bounds")
	}
	if f, _ := addFile(t, c, append(one, row.NewFloat(math.NaN()))); len(f.UpperBoundValues()) != 0 {
		t.Error("a file with NaN has an upper bound")
	}
}

// unmarked removes boundsProperty from the summaries of a table's metadata files.
func unmarked(t *testing.T, c *commit) {
	text, err := os.ReadFile(c.table.MetadataLocation())
	must(t, err)
	must(t, os.WriteFile(c.table.MetadataLocation(), bytes.ReplaceAll(text, []byte(boundsProperty), []byte("other")), 0o600))
	must(t, c.open(t.Context()))
}

func TestWrongBoundsAreRepaired(t *testing.T) {
	c, _ := openCommit(t, row.T(row.Text))
	bad, written := addFile(t, c, []row.Value{row.NewText("m"), row.NewText(strings.Repeat("z", 5000))}, []row.Value{row.NewText("a")})
	footer, err := written.writer.FileMetadata()
	must(t, err)
	c.added[0], err = table.DataFileFromMetadata(table.DataFileArgs{Schema: written.schema, Format: ice.ParquetFile, Metadata: footer, FilePath: bad.FilePath(),
		FileSize: bad.FileSizeBytes(), FormatVersion: formatVersion})
	must(t, err)
	for range manifestFiles { // so that the manifest would be carried over
		addFile(t, c, []row.Value{row.NewText("a")}, []row.Value{row.NewText("b")})
	}
	at := log.Position{Epoch: 1, Sequence: 1}
	must(t, c.propose(t.Context(), table.OpAppend, at))
	first := c.table.CurrentSnapshot()
	unmarked(t, c)
	if c.current() {
		t.Fatal("a table with unchecked bounds needs no commit")
	}
	must(t, c.readManifests())
	must(t, c.propose(t.Context(), table.OpAppend, at))
	checkFiles(t, c, manifestFiles+1)
	for _, e := range c.manifests[0].entries {
		f, want := e.DataFile(), "b"
		if f.FilePath() == bad.FilePath() {
			want = ""
		}
		if got := string(f.UpperBoundValues()[1]); got != want || e.SequenceNum() != first.SequenceNumber || e.SnapshotID() != first.SnapshotID {
			t.Errorf("a file has the upper bound %q, want %q; its sequence number is %d", got, want, e.SequenceNum())
		}
	}
	if !c.current() {
		t.Error("the repaired table needs another commit")
	}
}
