package simulation

import (
	"encoding/json"
	"maps"
	"slices"
)

// watchedQueries are the templates of the subscriptions to a relation of the pipeline. Over a stream, the last is that of an event follower.
var watchedQueries = []string{
	"SELECT * FROM @",
	"SELECT @.k AS k, count(*) AS c, sum($scale(@.n::bigint)) AS n FROM @ GROUP BY 1",
	"SELECT @.id AS id, @.mood::text AS mood, @.tag::$mood AS tag, @.a::int::$qty AS a FROM @",
	"SELECT @.id AS id FROM @",
}

// watcher is an application that subscribes to a relation of the pipeline. After each check it is deployed again if its names have changed.
type watcher struct {
	Operation
	// subscriber is nil while its query has no meaning. oid is that of the relation when it began.
	*subscriber
	oid string
}

// watch starts a watcher. Its words are a role, the number of its query, and those of the operation "subscribe".
func (r *run) watch(o Operation) error {
	if !slices.Contains(allRelations, o.subject()) {
		return nil
	}
	w := &watcher{Operation: o}
	r.pipeline.watchers = append(r.pipeline.watchers, w)
	if r.background == nil && len(r.model.worlds) == 1 {
		r.deploy(w, r.model.worlds[0].inventory())
	}
	return nil
}

// deploy gives a watcher a new subscriber, unless its query is still that of the inventory. A subscriber must notice by itself that a name
// means another relation, but a follower's place is in one stream.
func (r *run) deploy(w *watcher, v *inventory) {
	form := w.number("variant") % len(watchedQueries)
	query, err := v.expand(watchedQueries[form], w.subject(), false)
	if s := w.subscriber; s != nil {
		if err == nil && s.query == query && (!s.followsEvents || w.oid == v.objects[w.subject()].row["oid"]) {
			return
		}
		s.stop()
		w.subscriber = nil
	}
	if err == nil {
		follows := form == len(watchedQueries)-1 && slices.Contains(pipelineStreams, w.subject())
		what := subscription{query: query, oracle: "SELECT row_to_json(w) AS json FROM (" + query + ") w", followsEvents: follows, saysSo: follows}
		w.subscriber, w.oid = r.startSubscriber(what, w.Operation), v.objects[w.subject()].row["oid"]
	}
}

// checkWatchers waits until each watcher has the rows of its query.
func (r *run) checkWatchers(at *server) error {
	v := r.model.worlds[0].inventory()
	for _, w := range r.pipeline.watchers {
		if s := w.subscriber; s != nil && !s.followsEvents && s.findViolation() != nil {
			return s.findViolation()
		}
		r.deploy(w, v)
		if w.subscriber == nil {
			continue
		}
		if err := r.checkWatcher(w.subscriber, at); err != nil {
			return err
		}
	}
	return nil
}

func (s *subscriber) findViolation() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.violation
}

func (r *run) checkWatcher(s *subscriber, at *server) error {
	texts, err := r.client.rows(at, s.oracle)
	if isQueryFault(err) {
		return nil
	}
	if err != nil {
		return r.judge(s.oracle, err)
	}
	want, err := decodeRows(texts)
	if err != nil {
		return err
	}
	err = eventually(func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		got := bagOf(slices.Collect(maps.Values(s.mu.rows)))
		if s.followsEvents { // It has got removed events too, but none twice.
			maps.DeleteFunc(got, func(text string, n int) bool { return n == 1 && bagOf(want)[text] == 0 })
		}
		if difference := describeDifference(got, bagOf(want)); difference != "" && s.mu.violation == nil {
			return violation("changes add up", "the subscriber of %s: %s; its last error: %v", s.query, difference, s.mu.lastError)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.findViolation()
}

// decodeRows returns the rows whose JSON is in the column "json".
func decodeRows(texts []row) ([]row, error) {
	rows := make([]row, len(texts))
	for i, text := range texts {
		if err := json.Unmarshal([]byte(text["json"]), &rows[i]); err != nil {
			return nil, err
		}
	}
	return rows, nil
}
