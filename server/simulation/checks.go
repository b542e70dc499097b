package simulation

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
)

// modeled has the query of each relation that all runs have and whose rows the model knows.
var modeled = map[string]string{
	"accounts":   "SELECT id, team, balance, note FROM accounts",
	"members":    "SELECT team, ticket FROM members",
	"admissions": "SELECT team, ticket FROM admissions",
	"clicks":     "SELECT id, k, v, ts FROM clicks",
	"ledger":     "SELECT k, id, amount, note, _revision FROM ledger",
	"orders":     "SELECT id, code FROM orders",
	"items":      "SELECT id, parent, ts FROM items",
	"visits":     "SELECT id FROM visits",
	"rejected":   "SELECT count(*) AS n FROM clicks__rejected HAVING count(*) > 0",
	"readings":   "SELECT id, v, ts FROM readings",
}

// definitionsQuery lists the views with their queries, and the publications with their relations. The model has no view of a churn, a swap or a restatement,
// and knows the pipeline by its inventory.
const definitionsQuery = "SELECT matviewname AS name, definition AS of FROM pg_matviews WHERE schemaname = 'public' " +
	"UNION ALL SELECT pubname, tablename FROM pg_publication_tables WHERE schemaname = 'public'"

// check ends all faults, and then checks every guarantee on every server.
func (r *run) check(o Operation) (err error) {
	if err := r.heal(); err != nil {
		return err
	}
	if err := r.resend(); err != nil {
		return err
	}
	for _, s := range r.servers {
		// The first server's rows rule out worlds, so the members must agree.
		r.model.worlds, err = (&inspection{run: r, at: s, finalRows: r.finalRows}).checkAll(r.model.worlds)
		if err != nil {
			return fmt.Errorf("on %s: %w", s.Address, err)
		}
	}
	if err := r.compareCensuses(); err != nil {
		return err
	}
	leader := r.leader()
	for _, s := range r.subscribers {
		if err := r.checkSubscriber(s, leader); err != nil {
			return err
		}
	}
	if err := r.checkWatchers(leader); err != nil {
		return err
	}
	if o.has("past") {
		if err := r.readMoments(leader); err != nil {
			return err
		}
		if err := r.readPast(o); err != nil {
			return err
		}
	}
	if o.has("topics") {
		if err := r.checkTopics(leader, r.model.worlds); err != nil {
			return err
		}
	}
	if o.has("erasures") {
		return r.checkErasures(leader)
	}
	return nil
}

// closeWindows lets the final views emit what they still hold, because a fault in an open window shows only then. It follows the last check,
// from which a further write could hide a view that has not caught up.
func (r *run) closeWindows() error {
	isFinal := func(d row) bool { return views[d["name"]].closes != "" }
	if !slices.ContainsFunc(r.model.worlds[0].rows("definitions"), isFinal) {
		return nil
	}
	// The watermark waits for each partition. A click is behind the source's time by less than the watermark's interval.
	reached := r.source.eventTime.Add(2*time.Minute - watermark)
	for partition := range r.source.partitions {
		if err := r.play(Operation{"produce", []string{fmt.Sprintf("click(%d,1,120)", partition)}}); err != nil {
			return err
		}
	}
	r.allPartitionsReached = reached
	return r.play(Operation{Verb: "check"})
}

// settle ends the faults and the work in the background, and waits until the leader has applied all writes.
func (r *run) settle() error {
	if err := r.joinBackground(); err != nil {
		return err
	}
	if r.disturbed || len(r.model.worlds) > 1 {
		return r.check(Operation{})
	}
	return r.exec("SELECT FROM orders, items, accounts LIMIT 1")
}

// inspection reads one server.
type inspection struct {
	*run
	at        *server
	finalRows map[string]bag
	// A restored copy lets nothing expire at first, and a paused copy runs no publications.
	isCopy, isPaused bool
}

// checkAll returns the worlds that the server agrees with.
func (in *inspection) checkAll(worlds []*world) ([]*world, error) {
	definitions, err := in.readDefinitions()
	if err != nil {
		return nil, in.judge("reading the definitions", err)
	}
	if worlds, err = narrow(worlds, "definitions", definitions); err != nil {
		return nil, err
	}
	queries := maps.Clone(modeled)
	for _, d := range definitions {
		if isModeled(d["name"]) {
			queries[d["name"]] = "SELECT * FROM " + d["name"]
		}
	}
	names := slices.Sorted(maps.Keys(queries))
	var statements []string
	for _, name := range names {
		statements = append(statements, queries[name])
	}
	results, err := in.client.query(in.at, statements...)
	if err != nil {
		return nil, in.judge("reading the relations", err)
	}
	for i, name := range names {
		if worlds, err = narrow(worlds, name, results[i]); err != nil {
			return nil, err
		}
	}
	for _, d := range definitions {
		if err := in.checkDefinition(d, worlds); err != nil {
			return nil, err
		}
	}
	if worlds, err = in.checkPipeline(worlds); err != nil {
		return nil, err
	}
	if err := in.checkRestatements(); err != nil {
		return nil, err
	}
	if err := in.checkSwaps(); err != nil {
		return nil, err
	}
	if err := in.checkIndex("accounts"); err != nil {
		return nil, err
	}
	if err := in.checkStores(); err != nil {
		return nil, err
	}
	if in.isCopy {
		return worlds, nil
	}
	return worlds, in.checkExpiry()
}

func (in *inspection) readDefinitions() ([]row, error) {
	definitions, err := in.client.rows(in.at, definitionsQuery)
	for _, d := range definitions {
		if variant := markPattern.FindStringSubmatch(d["of"]); variant != nil {
			d["of"] = variant[1]
		}
	}
	return definitions, err
}

// narrow returns the worlds in which a relation has the given rows, without those that have become equal.
func narrow(worlds []*world, relation string, got []row) (left []*world, _ error) {
	// A reading may have expired from the moment at which it is a retention old.
	horizon := formatTime(time.Now().Add(-retention))
	mayHaveExpired := func(r row) bool { return relation == "readings" && normalize(r["ts"]) <= horizon }
	rows := bagOf(slices.DeleteFunc(slices.Clone(got), mayHaveExpired))
	var least string
	for _, w := range worlds {
		difference := describeDifference(rows, bagOf(slices.DeleteFunc(w.rows(relation), mayHaveExpired)))
		if difference == "" && !slices.ContainsFunc(left, w.equals) {
			left = append(left, w)
		} else if least == "" || len(difference) < len(least) {
			least = difference
		}
	}
	if len(left) == 0 {
		return nil, violation("no acknowledged write is lost", "%s: %s", relation, least)
	}
	return left, nil
}

func (in *inspection) checkDefinition(d row, worlds []*world) error {
	name := d["name"]
	if _, isView := views[name]; !isView {
		if in.isPaused || time.Since(in.published[name]) > topicRetention { // The first changes may have left the topic.
			return nil
		}
		if d["of"] == "readings" {
			return in.checkPublishedReadings(in.at, name, worlds)
		}
		return in.checkPublication(in.at, name, d["of"])
	}
	variant, _ := strconv.Atoi(d["of"])
	if err := in.compareView(name, variant); err != nil {
		return err
	}
	if views[name].closes != "" {
		return eventually(func() error { return in.checkClosed(name, variant) })
	}
	return in.checkIndex(name)
}

// compareView compares a view with its query at one Position. A final view may lack the rows that are not closed yet.
func (in *inspection) compareView(name string, variant int) error {
	v := views[name]
	if isModeled(name) {
		return nil
	}
	results, err := in.client.snapshot(in.at, v.oracleOf(variant), "SELECT * FROM "+name)
	if stateOf(err) == "22012" {
		return in.checkFailing(name)
	}
	if err != nil {
		return in.judge("reading "+name, err)
	}
	want, got := bagOf(results[0]), bagOf(results[1])
	if v.closes == "" {
		difference := describeDifference(got, want)
		if in.erasures.unreached[name] {
			difference = in.erasures.describeDifference(results[1], results[0])
		}
		if difference != "" {
			return violation("a view equals its query", "%s: %s", name, difference)
		}
		return in.checkOrder(name, results[1], results[0])
	}
	if wrong := ofAnyVariant(results[1]).minus(ofAnyVariant(results[0])); len(wrong) > 0 {
		return violation("final rows are right", "%s has %s, which its query does not give", name, abbreviate(wrong))
	}
	if lost := in.finalRows[name].minus(got); len(lost) > 0 {
		return violation("final rows never change", "%s has lost %s", name, abbreviate(lost))
	}
	in.finalRows[name] = got
	return nil
}

// checkOrder compares two sequences of a view's rows. The manual promises only the order of each partition, so it needs a run with one.
func (r *run) checkOrder(name string, got, want []row) error {
	if !views[name].ordered || r.source.partitions > 1 {
		return nil
	}
	got, want = r.erasures.without(got), r.erasures.without(want)
	for i := range min(len(got), len(want)) {
		if got[i].String() != want[i].String() {
			return violation("events keep their order", "row %d of %s is %v instead of %v", i+1, name, got[i], want[i])
		}
	}
	return nil
}

// checkFailing checks that a view whose query fails cannot be read.
func (in *inspection) checkFailing(name string) error {
	_, err := in.client.rows(in.at, "SELECT * FROM "+name)
	if err == nil && !in.disturbed {
		return violation("a view equals its query", "%s can be read, although its query fails", name)
	}
	return in.judge("reading "+name, err, "55000")
}

// checkClosed checks that a final view has all rows that the watermark has passed.
func (in *inspection) checkClosed(name string, variant int) error {
	v := views[name]
	reached := "(SELECT max(ts) FROM clicks)"
	if in.source.partitions > 1 {
		reached = "timestamptz '" + formatTime(in.allPartitionsReached) + "'"
	}
	closed := fmt.Sprintf("SELECT * FROM (%s) o WHERE %s < %s - interval '%.0f seconds'", v.oracleOf(variant), v.closes, reached, watermark.Seconds())
	results, err := in.client.snapshot(in.at, closed, "SELECT * FROM "+name)
	if err != nil {
		return in.judge("reading "+name, err)
	}
	if missing := ofAnyVariant(results[0]).minus(ofAnyVariant(results[1])); len(missing) > 0 {
		status, _ := in.client.rows(in.at, "SELECT name, watermark, late_rows, warning FROM miracledb_views") // It only explains the violation.
		return violation("final rows are complete", "%s lacks %s; %v", name, abbreviate(missing), status)
	}
	return nil
}

// checkIndex compares a read that an index may answer with one that it cannot.
func (in *inspection) checkIndex(relation string) error {
	column := indexedColumn(relation)
	if column == "" {
		return nil
	}
	const query = "SELECT * FROM %s WHERE %s IN ('1', '2', '3', '4', '5', '10', '20')"
	results, err := in.client.snapshot(in.at, fmt.Sprintf(query, relation, column), fmt.Sprintf(query, relation, column+" || ''"))
	if err != nil {
		return in.judge("reading "+relation, err)
	}
	if difference := describeDifference(bagOf(results[0]), bagOf(results[1])); difference != "" {
		return violation("an index equals its relation", "%s by %s: %s", relation, column, difference)
	}
	return nil
}

// checkStores compares the tables with their indexes, and with the column store, which no query reads without the analytical engine.
func (in *inspection) checkStores() error {
	found, err := in.client.rows(in.at, "SELECT check_relation('accounts') AS accounts, check_relation('orders') AS orders, check_relation('items') AS items")
	if err != nil {
		return in.judge("checking the tables", err)
	}
	for table, findings := range found[0] {
		if findings != "[]" {
			return violation("the stores agree", "%s: %s", table, findings)
		}
	}
	return nil
}

// checkExpiry waits until the readings and their rejected records are gone that are well beyond their retention.
func (in *inspection) checkExpiry() error {
	query := fmt.Sprintf("SELECT id FROM readings WHERE ts < '%s' UNION ALL SELECT _offset FROM readings__rejected WHERE _timestamp < '%s'",
		formatTime(time.Now().Add(-2*retention)), formatTime(time.Now().Add(-4*retention)))
	return eventually(func() error {
		old, err := in.client.rows(in.at, query)
		if len(old) > 0 {
			return violation("rows expire", "readings still has %v", old)
		}
		return in.judge(query, err)
	})
}

// readView compares one view with its query while the faults go on.
func (r *run) readView(o Operation) error {
	if err := r.joinBackground(); err != nil {
		return err
	}
	name := o.subject()
	d := r.model.worlds[0].of("definitions")[name]
	differs := func(w *world) bool { return !maps.Equal(d, w.of("definitions")[name]) }
	if d == nil || slices.ContainsFunc(r.model.worlds, differs) {
		return nil
	}
	variant, _ := strconv.Atoi(d["of"])
	return (&inspection{run: r, at: r.victim(o), finalRows: r.finalRows}).compareView(name, variant)
}

// rest checks that an idle system stops growing.
func (r *run) rest(Operation) error {
	const settling = 2 * time.Minute
	if err := r.check(Operation{}); err != nil {
		return err
	}
	if err := r.forgetBackups(); err != nil {
		return err
	}
	time.Sleep(settling)
	if r.checkIdleGrowth(settling) == nil {
		return nil
	}
	// After a Kafka transaction the log may be cut 15 minutes later, and an idle cluster rolls its segments meanwhile.
	time.Sleep(20 * time.Minute)
	// The files of Pebble rise and fall by about ten, which only a longer period tells from growth.
	return r.checkIdleGrowth(3 * settling)
}

func (r *run) checkIdleGrowth(period time.Duration) error {
	slack := 5 * int(period/time.Minute)
	before, earlier := r.countResourcesAndMemory(), r.listFiles()
	time.Sleep(period)
	for what, n := range r.countResourcesAndMemory() {
		if n > before[what]+slack {
			added := slices.DeleteFunc(r.listFiles(), func(name string) bool { return slices.Contains(earlier, name) })
			return violation("nothing leaks", "in an idle system, the %s rose from %d to %d; the new files are %v", what, before[what], n, added)
		}
	}
	return nil
}

func (r *run) listFiles() (names []string) {
	for _, s := range r.servers {
		files, _ := vfs.Walk(s.Files(), dataDir) // A file system in memory does not fail.
		for _, file := range files {
			names = append(names, s.Address+file.Path)
		}
	}
	return names
}

// countResourcesAndMemory gives counts that can be compared only until a server ends, because a crashed process keeps its memory here.
func (r *run) countResourcesAndMemory() map[string]int {
	runtime.GC()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	live := int64(memory.HeapAlloc)
	for _, s := range r.servers {
		live -= sizeOf(s.Files(), dataDir) // The disks are in the same heap.
	}
	counts := r.countResources()
	counts["MiB of live memory"] = int(live >> 20)
	return counts
}

func (r *run) countResources() map[string]int {
	counts := map[string]int{"goroutines": r.countGoroutines()}
	for _, s := range r.servers {
		files, _ := vfs.Walk(s.Files(), dataDir) // A file system in memory does not fail.
		counts["files of "+s.Address] = len(files)
		counts["open files of "+s.Address] = len(s.current.OpenFiles())
	}
	return counts
}
