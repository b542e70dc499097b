package expr

const windowBoundsHint = "A window is a function in FROM, which adds the columns window_start and window_end: " +
	"SELECT window_start, count(*) FROM tumble(stream, time_column, '1 minute') GROUP BY 1. There are also hop, cumulate and session."

// dialectHints has the hints for calls of functions that only other streaming databases have.
var dialectHints = map[string]string{
	"tumble_start":       windowBoundsHint,
	"tumble_end":         windowBoundsHint,
	"hop_start":          windowBoundsHint,
	"hop_end":            windowBoundsHint,
	"session_start":      windowBoundsHint,
	"session_end":        windowBoundsHint,
	"tumble":             windowBoundsHint,
	"hop":                windowBoundsHint,
	"latest_by_offset":   "Give the stream a column _offset bigint, and use last(value, _offset).",
	"earliest_by_offset": "Give the stream a column _offset bigint, and use first(value, _offset).",
	"ifnull":             "Use coalesce(value, default).",
	"explode":            "Use unnest(array).",
	"extractjsonfield":   "Use the operators -> and ->>, or jsonb_path_query_first(document, path).",
	"mz_now":             "Use now(). A materialized view may compare a column with it.",
	"collect_list":       "Use array_agg(value).",
	"collect_set":        "Use array_agg(DISTINCT value).",
	"count_distinct":     "Use count(DISTINCT value).",
}
