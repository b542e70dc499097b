package circuit_test

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
)

// The page of the format shows the checkpoint of a view of constant rows.
func TestPageShowsTheBytes(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/format/circuit.md")
	if err != nil {
		t.Fatal(err)
	}
	rows, _ := record([]tuple{{"a", 1, 1, 1}})
	defer rows.Release()
	g := &circuit.Graph{}
	c, err := circuit.New(g, g.Add(&op.Constant{Rows: rows}, "values"), 7, schema)
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.Step(t.Context(), nil, delta.Position{Epoch: 1, Sequence: 3})
	if err != nil {
		t.Fatal(err)
	}
	out.Release()
	var b bytes.Buffer
	if err := c.Checkpoint(&b); err != nil {
		t.Fatal(err)
	}
	if example := hex.Dump(b.Bytes()); !strings.Contains(string(page), example) {
		t.Errorf("docs/internals/format/circuit.md lacks\n%s", example)
	}
}
