// Package optimize rewrites plans into plans with the same rows that take less work.
//
// Optimize runs for every query: it inlines WITH queries, pushes conditions down, finds join keys and orders joins. Each
// executor then asks for the shapes that it needs: Decorrelate, Unnest and ReplaceIndependent for live views, JoinSeeks and
// SeekOf for as-of joins. BreakTies and ExplicitOrder write out the orders that SQL leaves implicit, so that all executors pick
// the same rows. InStages splits aggregates into partial states, for time windows and tiers; the binder calls it,
// because those states become hidden columns of a materialized view.
//
// The checkpoint of a live view is tied to the shape of its plan, so a change of a rewrite can invalidate checkpoints.
//
// The package deliberately knows no parse tree and reads no data.
//
// # Windows and tiers are plans
//
// tumble, hop, session and downsample are written with ordinary operators, so the three executors need no rule of their own. An aggregate
// that merges is split into a partial state and a final step (staged.go). A hop merges the states of panes. A tier stores its states in
// hidden columns, and the next tier merges those.
package optimize
