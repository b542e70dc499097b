package version

import "github.com/miracledb/miracledb/internal/delta"

// The parts of a relation that a Finding is about.
const (
	PartRows    = "rows"
	PartIndex   = "index"
	PartColumns = "column store"
	PartUndo    = "undo records"
	PartView    = "view"
)

// Finding is a problem that a consistency check reports for one part of a relation.
type Finding struct {
	Part string `json:"part"`
	// Index is the name of the index or foreign key, and IndexID its id.
	Index   string           `json:"index,omitempty"`
	IndexID delta.RelationID `json:"-"`
	Problem string           `json:"problem"`
	// Repairable says that the part can be rebuilt without loss. Unchecked says that it could not be compared, which does not indicate damage.
	Repairable bool `json:"repairable"`
	Unchecked  bool `json:"unchecked,omitempty"`
}
