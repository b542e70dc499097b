package columnar

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
)

func TestLargeManifestIsCompressed(t *testing.T) {
	schema, _ := encodeSchema(everyType)
	m := &manifest{Position: at(5)}
	for id := range delta.RelationID(1000) {
		m.Relations = append(m.Relations, manifestRelation{ID: id, Position: at(5), Schemas: [][]manifestField{schema}})
	}
	plain, _ := json.Marshal(m)
	compressed, _ := encodeManifest(m)
	if compressed[4] != compressedVersion || len(compressed) > len(plain)/10 {
		t.Errorf("%d bytes become %d of version %d", len(plain), len(compressed), compressed[4])
	}
	got, err := decodeManifest(compressed)
	if again, _ := json.Marshal(got); err != nil || !bytes.Equal(again, plain) {
		t.Errorf("the compressed manifest differs: %v", err)
	}
}
