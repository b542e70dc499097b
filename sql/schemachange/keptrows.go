package schemachange

import (
	"cmp"
	"context"
	"errors"
	"io"
	"reflect"
	"slices"
	"time"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/version"
)

// This file decides what becomes of rows that must not be computed again: closed windows, events that a publication has sent, and
// the results of input that has expired. CREATE OR REPLACE keeps them where it can, and any other change of their query is refused.
// A view with such rows is called settled. A final view has emit = 'on_window_close', and a member is one relation of a publication.

// versionPatience is how long a statement waits for the views to catch up, to learn what they have stored.
const versionPatience = 5 * time.Second

// stored reports whether a test holds for what the stores have of a committed relation; columns is nil if the column store has nothing.
// It reports true if the views are too far behind to tell.
func (d *definer) stored(rel *catalog.Relation, test func(v *version.Version, columns *columnar.Relation) bool) bool {
	if !d.s.isCommitted(rel) {
		return false
	}
	ctx, cancel := context.WithTimeout(d.ctx, versionPatience)
	defer cancel()
	held, err := d.s.db.o.Versions.AcquireFor(ctx, views.Need{At: d.s.db.o.Log.End(), Views: version.IDs(rel)})
	if err != nil {
		return true
	}
	defer func() { _ = held.Release() }()
	columns, err := held.Value.Columns(ctx, rel.ID)
	return err != nil || test(held.Value, columns)
}

// hasEmitted reports whether a materialized view has rows or, if it is append-only, has ever had any. A sharded view may
// have them in another shard.
func (d *definer) hasEmitted(view *catalog.Relation) bool {
	return d.stored(view, func(v *version.Version, columns *columnar.Relation) bool {
		if view.Spread != nil && d.s.db.shared() {
			return true
		}
		if view.AppendOnly {
			return columns != nil && columns.Derived.Next > 0
		}
		n, err := v.View(view.ID).Rows().Count(view.ID)
		return n > 0 || err != nil
	})
}

// findExpired returns a stream or append-only view that a view reads and that has lost rows by its retention; nil if there is none.
// The answer holds until the transaction ends.
func (d *definer) findExpired(view *catalog.Relation) *catalog.Relation {
	for _, id := range view.DependsOn {
		in, ok := d.s.db.o.Catalog.Current().ByID(id)
		mayLoseRows := ok && in.OnlyAdds() && in.Expires()
		if mayLoseRows && (d.holdRows(in) != nil || d.stored(in, hasLostRows)) {
			return in
		}
	}
	return nil
}

func hasLostRows(_ *version.Version, columns *columnar.Relation) bool {
	return columns != nil && columns.History.Expired != log.Position{}
}

// holdRows keeps the rows of a relation from expiring until the transaction ends. It fails if the views are too far behind to confirm that.
func (d *definer) holdRows(rel *catalog.Relation) error {
	if d.s.heldRows[rel.ID] != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(d.ctx, versionPatience)
	defer cancel()
	release, err := d.s.db.o.Circuits.HoldRows(ctx, rel.ID)
	if err != nil {
		return err
	}
	if d.s.heldRows == nil {
		d.s.heldRows = map[delta.RelationID]func(){}
	}
	d.s.heldRows[rel.ID] = release
	return nil
}

// whySettled returns the reason why the rows of a materialized view can never be computed again, or "".
func (d *definer) whySettled(view *catalog.Relation) string {
	switch {
	case view.Final && !d.mayRetract(view) && d.hasEmitted(view):
		return "closed rows never change"
	case view.KeepsRows && !view.KeptForReaders:
		return "rows come from an earlier query"
	case view.AppendOnly && view.Expires() && d.hasEmitted(view):
		return "rows expire by their age"
	}
	return ""
}

// mayRetract is ivm.Program.MayRetract for a committed view that would get a new definition.
func (d *definer) mayRetract(view *catalog.Relation) bool {
	if view.AppendOnly {
		return false
	}
	p := d.programs(d.s.db.o.Catalog.Current())(view)
	return p != nil && p.MayRetract(catalog.CurrentMapping)
}

func (d *definer) settledError(view *catalog.Relation, why string) *errs.Error {
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "this would compute materialized view %q again, whose %s", view.Name, why).
		WithHint("%s", d.adviceToKeep(view))
}

// keepsExpired refuses a change that would compute a view again without input rows that have expired.
func (d *definer) keepsExpired(old *catalog.Relation) error {
	if old.Kind != catalog.MaterializedView || d.continued[old.ID] || d.acceptsLoss(old) {
		return nil
	}
	in := d.findExpired(old)
	if in == nil {
		return nil
	}
	if p := d.programs(d.s.db.o.Catalog.Current())(old); p == nil || p.Class == ivm.Recompute {
		return nil
	}
	if d.replaced == old.ID {
		return d.losesHistory(old, in).WithHint(adviceToDiscard)
	}
	return d.losesHistory(old, in)
}

const adviceToDiscard = "Create a second view with the new query. To give those rows up, replace the materialized view WITH (discard_expired)."

// keepsTotals is keepsExpired for what the new query rel reads. That may be a stream whose expired rows old has had from another view. Or
// rel may have no incremental form, and so forget each row as it expires.
func (d *definer) keepsTotals(old, rel *catalog.Relation) error {
	snap := d.s.snapshot()
	if d.discardsExpired || d.continued[old.ID] || snap.FindExpiringInput(rel) == nil {
		return nil
	}
	was := d.programs(snap)(old)
	if was == nil || was.Class == ivm.Recompute {
		return nil
	}
	sources := cmp.Or(d.before, snap).WithSources(old)
	gained := clone(rel)
	gained.DependsOn = slices.DeleteFunc(slices.Clone(rel.DependsOn), func(id delta.RelationID) bool {
		return slices.Contains(old.DependsOn, id) || !slices.ContainsFunc(sources, func(r *catalog.Relation) bool { return r.ID == id })
	})
	if in := d.findExpired(gained); in != nil {
		return d.losesHistory(old, in).WithHint(adviceToDiscard)
	}
	if is, err := d.inspectNew(rel); err == nil && is.Class == ivm.Recompute && snap.FindExpiringInput(rel).OnlyAdds() {
		return d.losesHistory(old, snap.FindExpiringInput(rel)).WithDetail("The new query has no incremental form, because of %s.", is.Reason).WithHint(adviceToDiscard)
	}
	return nil
}

// acceptsLoss reports whether the statement replaces a view WITH (discard_expired).
func (d *definer) acceptsLoss(old *catalog.Relation) bool {
	return d.replaced == old.ID && d.discardsExpired
}

const adviceToAccept = "Create a second view with the new query. To keep the stored rows and accept that loss, replace the materialized view WITH (discard_expired)."

// keepsOpenWindows refuses to replace a final view whose open windows have events that have expired. Only the running circuit has those.
func (d *definer) keepsOpenWindows(old *catalog.Relation) (refusal error) {
	if !old.Final || d.acceptsLoss(old) || d.s.isReprocessed(old) || d.findExpired(old) == nil {
		return nil
	}
	was := d.programs(d.s.db.o.Catalog.Current())(old)
	// A view that is too far behind to tell must remain replaceable. It fails afterwards if it has lost rows.
	d.stored(old, func(v *version.Version, _ *columnar.Relation) bool {
		expiry := func(in *catalog.Relation, column int) (newest int64, some bool) {
			columns, err := v.Columns(d.ctx, in.ID)
			if err != nil {
				refusal = err
			} else if columns != nil {
				newest, some, _ = columns.History.NewestExpired(column)
			}
			return newest, some
		}
		if was == nil || !was.HoldsExpired(v.View(old.ID).Watermarks, expiry) {
			return false
		}
		refusal = errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q would lose the events of its open windows that have expired", old.Name).WithHint(adviceToAccept)
		if failure, isFailing := errors.AsType[*version.Failure](v.Failure(old)); isFailing && !failure.Origin.SkipsFaults() {
			refusal = errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q would lose the rows that a fault holds back, because their events have expired", old.Name).
				WithHint("First commit ALTER MATERIALIZED VIEW %q SET (on_fault = 'skip'), which releases them.", failure.Origin.Name)
		}
		return true
	})
	return refusal
}

func findMembers(snap *catalog.Snapshot, rel *catalog.Relation) []*catalog.Member {
	return snap.Members(func(m *catalog.Member) bool { return m.Relation == rel.ID })
}

// isReliedOn reports whether something would be lost or sent twice if a materialized view, and so the views that read it, were computed again.
func (d *definer) isReliedOn(view *catalog.Relation) bool {
	sendsChanges := !view.AppendOnly && len(findMembers(d.s.snapshot(), view)) > 0 // Its stored rows give the difference.
	m, _ := d.findIrrevocableAbove(view)
	return sendsChanges || m != nil || d.isHistoryAbove(view)
}

// findIrrevocableAbove returns a member that cannot take back the events of a view or of one that reads it, and that view. It returns nil if
// there is none.
func (d *definer) findIrrevocableAbove(view *catalog.Relation) (*catalog.Member, *catalog.Relation) {
	for _, v := range d.s.snapshot().WithDependents(view) {
		if m := d.findIrrevocable(v); m != nil && v.AppendOnly {
			return m, v
		}
	}
	return nil, nil
}

// isHistoryAbove reports whether a materialized view, or one that reads it, has rows that cannot be computed again.
func (d *definer) isHistoryAbove(view *catalog.Relation) bool {
	snap := d.s.snapshot()
	programOf := d.programs(snap)
	return slices.ContainsFunc(snap.WithDependents(view), func(v *catalog.Relation) bool {
		if v.Kind != catalog.MaterializedView {
			return false
		}
		hasIrreplaceableState := ivm.Preserves(v, snap, programOf) != nil || d.merging(v, programOf) != nil
		return hasIrreplaceableState || d.whySettled(v) != "" || d.findExpired(v) != nil
	})
}

// keepsOnlyForPublications refuses to keep the rows of a view's old query just because a publication cannot take them back, unless the
// statement accepts that. A view that only gets a label which it has lacked has the same rows.
func (d *definer) keepsOnlyForPublications(old *catalog.Relation) error {
	m, sent := d.findIrrevocableAbove(old)
	if m == nil || d.acceptsLoss(old) || d.untried || d.isHistoryAbove(old) {
		return nil
	}
	return cannotCorrect(d.s.snapshot(), m, sent).
		WithHint("%s %s", adviceToRepublish, adviceToKeepSent)
}

const adviceToKeepSent = "To keep the old rows, and apply the new query to later events only, replace the materialized view WITH (discard_expired)."

// extendsColumns reports whether rel stores the columns of old first, in the same way.
func extendsColumns(old, rel *catalog.Relation) bool {
	return len(old.Columns) <= len(rel.Columns) && slices.EqualFunc(old.Columns, rel.Columns[:len(old.Columns)], func(a, b catalog.Column) bool {
		return a.Type == b.Type && a.Collation == b.Collation && a.Hidden == b.Hidden && reflect.DeepEqual(a.Partial, b.Partial)
	})
}

// placeRows decides how rel, which replaces the materialized view old, is stored and whether it keeps the rows of old. It reports whether
// rel has the same id.
func (d *definer) placeRows(old, rel *catalog.Relation) (sameID bool, err error) {
	if err := d.deferSentEvents(old, rel); err != nil {
		return false, err
	}
	streams := old.AppendOnly || rel.AppendOnly || old.Final
	reliedOn := streams && d.isReliedOn(old)
	if reliedOn && !old.AppendOnly { // its rows stay where they are
		rel.AppendOnly, rel.Interleaved, rel.EventTimes = false, false, nil
	}
	rel.Generation = max(rel.Generation, old.Generation) // An earlier generation may be that of the running circuit.
	// same is rel under the old version of the rules where that matters, to tell whether anything but that version has changed.
	same := *rel
	if reliedOn {
		same.Semantics = old.Semantics
	}
	sameLayout := len(old.Columns) == len(rel.Columns) && slices.Equal(old.EventTimes, rel.EventTimes)
	keepsStore := reliedOn || old.AppendOnly == rel.AppendOnly
	hasOutdatedRows := old.KeepsRows && !reliedOn
	if streams && same.SameRows(old) && sameLayout && keepsStore && !hasOutdatedRows {
		rel.Semantics, rel.Columns = same.Semantics, old.Columns
		rel.AppendOnly, rel.Interleaved, rel.KeepsRows, rel.EventTimes = old.AppendOnly, old.Interleaved, old.KeepsRows, old.EventTimes
		rel.KeptForReaders = old.KeptForReaders
		return true, nil
	}
	if err := d.keepsOpenWindows(old); err != nil {
		return false, err
	}
	same.Semantics = old.Semantics
	if !streams && rel.Stage == nil && same.SameRows(old) && len(old.Columns) == len(rel.Columns) {
		// Only the old circuit has the state of expired events.
		if snap := d.s.snapshot(); snap.FindExpiringInput(old) != nil || ivm.Preserves(old, snap, d.programs(snap)) != nil {
			rel.Semantics = old.Semantics
		}
	}
	if old.AppendOnly && rel.SameRows(old) { // Its rows are outdated, or its input has got a watermark, which only a new circuit passes on.
		raiseGeneration(rel, rel)
	}
	// From here on the definition differs. The view keeps its id only if the new rows can be stored where the old ones are.
	switch {
	case !fitsStoredRows(old, rel):
		sameID = false
	case old.AppendOnly:
		sameID = reliedOn
	case len(rel.Columns) > len(old.Columns):
		mayGrowInPlace := old.Keyed() && old.Spread == nil
		sameID = mayGrowInPlace && len(findMembers(d.s.snapshot(), old)) > 0
	default:
		sameID = true
	}
	if d.waivesHistory(old) {
		return sameID, nil
	}
	if why := d.whySettled(old); why != "" || sameID && old.AppendOnly && d.hasEmitted(old) {
		if err := d.keepsOnlyForPublications(old); err != nil {
			return false, err
		}
		rel.KeptForReaders = why == "" && !old.Temporal && d.s.snapshot().FindExpiringInput(old) == nil
		return sameID, d.keepRows(old, rel, cmp.Or(why, "rows are published, or have gone into views that cannot be computed again"), sameID)
	}
	if err := d.continues(old, rel, !sameID); err != nil {
		return false, err
	}
	rel.KeepsRows = rel.AppendOnly && d.continued[old.ID] && d.hasEmitted(old)
	return sameID, nil
}

// fitsStoredRows reports whether the rows of rel can be stored where the view old has its rows: in the same store and shards, and under
// the same key.
func fitsStoredRows(old, rel *catalog.Relation) bool {
	if !extendsColumns(old, rel) || !holdsKey(old, rel.Key) || old.AppendOnly != rel.AppendOnly {
		return false
	}
	if (old.Spread == nil) != (rel.Spread == nil) || !staysInItsShards(old, rel) {
		return false
	}
	return old.Final == rel.Final || rel.Semantics < catalog.StreamSemantics
}

// keepRows lets rel go on from the stored rows of old, or refuses it. why says why they cannot be computed again.
func (d *definer) keepRows(old, rel *catalog.Relation, why string, sameID bool) error {
	programOf := d.programs(d.s.snapshot())
	was := programOf(old)
	is, err := d.inspectNew(rel)
	if err != nil {
		return err
	}
	var reason any
	switch {
	case was == nil:
		reason = "the old query no longer compiles"
	case hasPartials(old) || hasPartials(rel):
		reason = "they are partial results of the shards"
	case old.AppendOnly && !rel.AppendOnly:
		reason = "the new query does not only add rows"
	case !holdsKey(old, rel.Key) || !holdsKey(rel, old.Key) && !sameID:
		reason = "the new query has another key"
	default:
		if err := d.checkContinuation(old, was, is); err != nil {
			reason = err
		}
	}
	if reason != nil {
		return d.settledError(old, why).WithDetail("Its stored rows cannot be kept: %v.", reason)
	}
	if is.MovesOpenRows(was, d.replacesRoutine()) && !d.acceptsLoss(old) {
		return d.settledError(old, why).
			WithDetail("The new query may end a session or a match elsewhere, or give an event other neighbours or partners, so events could be in two rows or in none.").
			WithHint("To compute all rows again, first run SELECT reprocess('%s') in the same transaction. %s", old.Name, adviceToAccept)
	}
	d.noteContinued(old)
	if err := d.checkKeptRows(old, rel, is, "again"); err != nil {
		return err
	}
	rel.KeepsRows, rel.Interleaved = true, rel.Interleaved || rel.AppendOnly && old.Interleaved
	if sameID && old.AppendOnly { // its readers see no change
		return nil
	}
	return d.continueReaders(old, !sameID, programOf)
}

// replacesRoutine reports whether the views are replaced because the statement has changed a routine.
func (d *definer) replacesRoutine() bool {
	return d.before != nil && slices.ContainsFunc(d.s.snapshot().Routines(), func(r *catalog.Routine) bool {
		was := d.before.Routine(r.ID)
		return was != nil && !was.SameBehavior(r)
	})
}

// checkContinuation returns the reason why a new program cannot go on from that of the view old, or nil.
func (d *definer) checkContinuation(old *catalog.Relation, was, is *ivm.Program) error {
	if was.KeepsOldEvents() && d.findExpired(old) != nil {
		return errors.New("its later rows may depend on events that have expired")
	}
	return is.Continues(was, len(old.Shown()))
}

// noteContinued records that the replacement goes on from the stored rows of old.
func (d *definer) noteContinued(old *catalog.Relation) {
	d.continued = map[delta.RelationID]bool{old.ID: true}
}

// checkKeptRows refuses a replacement rel that is known not to go on exactly from the stored rows of old, unless the statement accepts that.
// It warns that those rows have the values of the old query. again completes the words "cannot be computed".
func (d *definer) checkKeptRows(old, rel *catalog.Relation, is *ivm.Program, again string) error {
	if loss := d.findKnownLoss(old, is); loss != "" {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q cannot go on exactly from the rows that cannot be computed %s", old.Name, again).
			WithDetail("%s", loss).WithHint(adviceToAccept)
	}
	text := ""
	if len(rel.Shown()) > len(old.Shown()) {
		text = ", and NULL in the new columns"
	}
	rel.Unfilled = findUnfilled(old, rel)
	d.s.warn(codes.Warning, "materialized view %q keeps the rows that cannot be computed %s: they have the values of the old query%s", old.Name, again, text)
	return nil
}

// findKnownLoss describes what the program is would lose if it went on from the stored rows of old, or returns "". A loss that shows only
// later makes the view fail then.
func (d *definer) findKnownLoss(old *catalog.Relation, is *ivm.Program) string {
	if d.acceptsLoss(old) {
		return ""
	}
	if old.Final && is.HasLookups() && d.mayLookUpOthers(old, is) {
		return "The events of its open windows would be looked up again, in rows that may have changed."
	}
	if !is.KeepsGroups() || !d.lacksInput(old) {
		return ""
	}
	if !is.MergesExactly() && d.hasEmitted(old) {
		return "Its stored groups would take no more rows exactly, because a column such as avg or a rounded sum, or HAVING, prevents merging."
	}
	hasFaults := false
	d.stored(old, func(v *version.Version, _ *columnar.Relation) bool {
		failure, isFailing := errors.AsType[*version.Failure](v.Failure(old))
		hasFaults = isFailing && failure.Origin.ID == old.ID
		return hasFaults
	})
	if hasFaults {
		return "Its stored groups may lack the rows on which the old query has failed."
	}
	return ""
}

// mayLookUpOthers reports whether a relation that the program p looks up has been written since the arrival of a stored event of the view old.
func (d *definer) mayLookUpOthers(old *catalog.Relation, p *ivm.Program) bool {
	snap := d.s.snapshot()
	var written log.Position
	for _, in := range snap.WithSources(old) {
		if !p.LooksUp(in.ID) {
			continue
		}
		for _, source := range snap.WithSources(in) {
			written = slices.MaxFunc([]log.Position{written, d.s.db.o.Log.LastWrite(source.Topic)}, log.Position.Compare)
		}
	}
	return slices.ContainsFunc(p.Events(), func(in *catalog.Relation) bool {
		return d.stored(in, func(_ *version.Version, columns *columnar.Relation) bool {
			found := func(columnar.Origin, arrow.Record, int) error { return io.EOF }
			return columns != nil && columns.VisitLive(d.ctx, log.Position{}, written, found) != nil
		})
	})
}

// lacksInput reports whether some rows from which a view was computed may be gone. A finer tier does not tell whether it has dropped any.
func (d *definer) lacksInput(view *catalog.Relation) bool {
	in := d.s.snapshot().FindExpiringInput(view)
	return view.Temporal || in != nil && !in.OnlyAdds() || d.findExpired(view) != nil
}

// findUnfilled returns the catalog.Relation.Unfilled of rel, which keeps the rows of old.
func findUnfilled(old, rel *catalog.Relation) (unfilled []int) {
	var filled []int
	for i := range old.Shown() {
		if slices.Contains(old.Unfilled, i) {
			continue
		}
		filled = append(filled, i)
		if p := rel.Columns[i].Partial; p != nil {
			filled = append(filled, p.Columns...)
		}
	}
	for i := range rel.Columns {
		if !slices.Contains(filled, i) {
			unfilled = append(unfilled, i)
		}
	}
	return unfilled
}
