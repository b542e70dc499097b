package columnar

import (
	"reflect"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
)

func TestLargeManifestIsCompressedOnlyIfAllowed(t *testing.T) {
	schema, _ := encodeSchema(everyType)
	m := &manifest{Position: at(5)}
	for id := range delta.RelationID(1000) {
		m.Relations = append(m.Relations, manifestRelation{ID: id, Position: at(5), Schemas: [][]manifestField{schema}})
	}
	plain, _ := encodeManifest(m)
	m.mayCompress = true
	compressed, _ := encodeManifest(m)
	if plain[4] != manifestVersion || len(compressed) > len(plain)/10 {
		t.Errorf("%d bytes of version %d become %d", len(plain), plain[4], len(compressed))
	}
	want, _ := decodeManifest(plain)
	if got, err := decodeManifest(compressed); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the compressed manifest differs: %v", err)
	}
}
