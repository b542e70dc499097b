package catalog

// Semantics is a version of the rules by which stored definitions compute rows. A replay must produce the same rows as the release that
// wrote the log. So a fix that changes such rows adds a version here, and the earlier behaviour is frozen in a file named released*.go.
// docs/internals/semantics.md lists those files, and says when each may be deleted.
type Semantics int

const (
	// ReleasedSemantics is the version of a definition that records none. A view with it stores its rows in the heap, and all windows of a
	// view with emit = 'on_window_close' follow one watermark.
	ReleasedSemantics Semantics = iota
	// RecordSemantics reads records of all formats by the rules of internal/row/mapping.
	RecordSemantics
	// TextSemantics reads dates, intervals, arrays, escapes in json and regular expressions as PostgreSQL does.
	TextSemantics
	// LocaleSemantics corrects the order of collations, and unaccent.
	LocaleSemantics
	// StreamSemantics passes order and event time through views and publications, and never retracts a row of a final view.
	StreamSemantics
	// ReferenceSemantics corrects the check of a produced record's foreign key to a unique index of its own table. Only tables with such a
	// foreign key have this version.
	ReferenceSemantics
	// WatermarkSemantics lets a stream's partition hold back the watermark unless it is really idle, keeps a failing event of a final view
	// from affecting other events, and corrects right(), jsonpath and the record key of NULL. A cluster uses it from log.LevelOwnSettings on.
	WatermarkSemantics
	// ExactSemantics guesses nothing: no partition of a stream is idle unless the stream says so, an event far ahead of its commit does not
	// move the watermark, and deduplicate passes rows without an id. A cluster uses it from log.LevelExact on.
	ExactSemantics
)

// CurrentMapping is the Mapping of a new definition, once all members of a cluster read it.
const CurrentMapping = ExactSemantics

// FirstMissing returns the version after the Mapping of a stored table or stream, which is the oldest change of the rules that its
// definition lacks. It returns 0 if the definition is current, and for any other relation.
func (r *Relation) FirstMissing() Semantics {
	readsRecords := r.Kind == Table || r.Kind == Stream
	if !readsRecords || r.Version == 0 || r.Temporary() || r.Mapping >= CurrentMapping {
		return 0
	}
	return r.Mapping + 1
}
