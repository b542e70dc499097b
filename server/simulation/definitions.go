package simulation

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// refusals are the classes of SQLSTATE with which a definition may be refused: the object is missing or exists, others depend on it, it
// cannot be computed again, or its query fails on a row.
var refusals = []string{"42P01", "42P07", "42710", "2BP01", "55000", "22012"}

// definition is a statement that changes the catalog.
type definition struct {
	sql    string
	effect func(*world)
	// refusals are the classes of SQLSTATE with which it may fail.
	refusals []string
	// joined, if it is set, is called in the goroutine of the run once err is set.
	joined func()
	// done is closed when err is set.
	done chan struct{}
	err  error
}

// define runs a statement. In the background, the following operations run beside it.
func (r *run) define(sql string, background bool, effect func(*world)) error {
	if err := r.joinBackground(); err != nil {
		return err
	}
	d, s := &definition{sql: sql, effect: effect, refusals: refusals, done: make(chan struct{})}, r.leader()
	r.background = d
	go func() {
		defer close(d.done)
		_, d.err = r.client.query(s, sql)
	}()
	if background {
		return nil
	}
	return r.joinBackground()
}

// joinBackground waits for the definition that is under way.
func (r *run) joinBackground() error {
	d := r.background
	if d == nil {
		return nil
	}
	r.background = nil
	<-d.done
	if d.joined != nil {
		d.joined()
	}
	o := outcomeOfSQL(d.err)
	r.trace.printf("%v: %s", o, d.sql)
	r.model.record(o, d.effect)
	return r.judge(d.sql, d.err, d.refusals...)
}

// defineView creates or replaces a view. With "held" its transaction stays open for a while. With "twice" it gives the view another query
// first, of which nothing may show.
func (r *run) defineView(o Operation) error {
	name, variant := o.subject(), o.number("variant")
	v, known := views[name]
	if !known || name == tierView && !r.setup.has("tier") {
		return nil
	}
	sql := "CREATE MATERIALIZED VIEW " + name
	if o.Verb == "replace" {
		sql = "CREATE OR REPLACE MATERIALIZED VIEW " + name
		for _, w := range r.model.worlds {
			if slices.ContainsFunc(w.rows("definitions"), func(d row) bool { return d["of"] == name }) {
				r.erasures.unreached[name] = true
			}
		}
	}
	if v.options != "" {
		sql += " WITH (" + v.options + ")"
	}
	sql += " AS "
	if o.has("twice") {
		sql += instantiate(v.query, variant+1) + "; " + sql
	}
	sql += instantiate(v.query, variant)
	if held := o.duration("held"); held > 0 {
		sql += fmt.Sprintf("; SELECT pg_sleep(%f)", held.Seconds())
	}
	// The model could not tell at which event a view with a temporal join has begun in the background.
	return r.define(sql, o.has("background") && name != lookupView, func(w *world) {
		w.of("definitions")[name] = row{"name": name, "of": strconv.Itoa(variant)}
	})
}

func (r *run) dropView(o Operation) error {
	name := o.subject()
	if _, known := views[name]; !known || name == tierView {
		return nil
	}
	delete(r.finalRows, name)
	return r.define("DROP MATERIALIZED VIEW "+name, false, func(w *world) {
		maps.DeleteFunc(w.of("definitions"), func(_ string, d row) bool { return d["name"] == name || d["of"] == name })
	})
}

// indexedColumn returns the column of a relation that the operation "index" indexes, or "".
func indexedColumn(relation string) string {
	if relation == "accounts" {
		return "balance"
	}
	return views[relation].index
}

func (r *run) createIndex(o Operation) error {
	column := indexedColumn(o.subject())
	if column == "" {
		return nil
	}
	concurrently := ""
	if o.has("concurrently") {
		concurrently = "CONCURRENTLY "
	}
	return r.define(fmt.Sprintf("CREATE INDEX %sON %s (%s)", concurrently, o.subject(), column), o.has("background"), func(*world) {})
}

func (r *run) addColumn(o Operation) error {
	return r.define(fmt.Sprintf("ALTER TABLE %s ADD COLUMN %s%s int", o.subject(), addedColumn, r.source.next()), false, func(*world) {})
}

// publish sends a relation to a topic of the publication's name.
func (r *run) publish(o Operation) error {
	name, relation := "p"+r.source.next(), o.subject()
	if !isRelation(relation) && relation != "readings" || r.setup.has("small-journal") { // A publication's batches do not fit into such files.
		return nil
	}
	if err := r.publishAgain(relation); err != nil {
		return err
	}
	r.published[name] = time.Now()
	return r.define(createPublication(name, relation), false, func(w *world) { w.of("definitions")[name] = row{"name": name, "of": relation} })
}

// followedTables are the tables and streams that can be published and subscribed to.
var followedTables = []string{"accounts", "clicks", "ledger", "admissions", "orders", "items"}

func isRelation(name string) bool {
	_, isView := views[name]
	return isView || slices.Contains(followedTables, name)
}

// exec runs a statement that changes nothing in the model.
func (r *run) exec(statement string) error {
	_, err := r.client.query(r.leader(), statement)
	return r.judge(statement, err)
}
