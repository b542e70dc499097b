package backfill

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// Request asks for the rows of a view whose definition is about to commit. A view is requested after the views that it reads.
type Request struct {
	View *catalog.Relation
	// Catalog has the definitions of the transaction.
	Catalog *catalog.Snapshot
	// Old is the committed view that View replaces, whose operator state is reused where possible. It need not exist.
	Old delta.RelationID
	// IsTentative says that the transaction changes what the view reads. The commit may then correct a row on which the query fails, so such
	// a row is only a fault of the view.
	IsTentative bool
	// Drafts has the inputs whose committed rows the transaction replaces.
	Drafts map[delta.RelationID]Draft
}

// Draft is a restated stream or a new table. It must not change until the Run has begun.
type Draft struct {
	// Events has the result of Restatements, in their order, for all events that the stream has.
	Events       *columnar.Rewrite
	Restatements []*catalog.Restatement
	// EachRow calls fn with each row of the table. It is called only while the Run begins.
	EachRow func(ctx context.Context, fn func(row.Row) error) error
}

// Run is a backfill that has begun. It follows the log until its definition commits.
type Run interface {
	// Await returns when the view has caught up with the log, or with the error of its query.
	Await(context.Context) error
	// Release must be called once the definition is published, or will never be.
	Release()
}
