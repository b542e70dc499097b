package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/server/node"
)

// erasures is what a run knows of erased keys.
type erasures struct {
	// events has the notes of the events that may have been erased. Subscribers and published topics keep such events.
	events map[string]bool
	// notes has the notes of each acknowledged erasure, by its id.
	notes map[string][]string
	// unreached has the views that were replaced while they were published. They keep their events, even those that are erased later.
	unreached map[string]bool
}

// without returns the rows that cannot have been erased.
func (e *erasures) without(rows []row) []row {
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return e.events[r["note"]] })
}

func (e *erasures) describeDifference(got, want []row) string {
	return describeDifference(bagOf(e.without(got)), bagOf(e.without(want)))
}

// erase erases a key of accounts or ledger.
func (r *run) erase(o Operation) error {
	if err := r.joinBackground(); err != nil {
		return err
	}
	relation, column, key := "accounts", "id", strconv.Itoa(o.number("key"))
	if o.has("ledger") {
		relation, column, key = "ledger", "k", "k"+key
	}
	rows, err := r.client.rows(r.leader(), "SET miracledb.partial_erasure = on", fmt.Sprintf("SELECT erase_key('%s', '%s') AS id", relation, key))
	result, notes := outcomeOfSQL(err), r.source.notes[[2]string{relation, key}]
	r.trace.printf("%v: erasure of %v", result, notes)
	r.model.record(result, func(w *world) { w.erase(relation, column, key) })
	if result == acknowledged {
		r.erasures.notes[rows[0]["id"]] = notes
	}
	if result != refused {
		r.marked.erasedSince = true
		r.moments = nil
		for _, note := range notes {
			r.erasures.events[note] = relation == "ledger"
		}
	}
	return r.judge("an erasure", err, "55006")
}

// erasureStatus is the result of erasure_status().
type erasureStatus struct {
	Purged    bool
	Pending   json.RawMessage
	Unreached []struct{ Kind string }
}

// mayKeepValues reports whether a data directory may still have the erased values.
func (s erasureStatus) mayKeepValues() bool {
	return !s.Purged || slices.ContainsFunc(s.Unreached, func(c struct{ Kind string }) bool { return c.Kind != "backup" })
}

// checkErasures waits until all erasures are purged, and searches all files for the values that they have reached.
func (r *run) checkErasures(at *server) error {
	// An erasure waits for publications, and that of a failing view waits until its rows are corrected.
	if len(r.erasures.notes) > 0 && r.model.worlds[0].of("definitions")["fragile"] != nil {
		if err := r.writeSQL(Operation{Words: []string{"raise(0,9)", "raise(1,9)", "raise(2,9)", "raise(3,9)"}}); err != nil {
			return err
		}
	}
	var gone []string
	for id, notes := range r.erasures.notes {
		status, err := r.awaitErasure(at, id)
		if err != nil {
			return err
		}
		if !status.mayKeepValues() {
			gone = append(gone, notes...)
		}
	}
	for _, s := range r.servers {
		if err := r.searchFiles(s, gone, r.model.worlds); err != nil {
			return err
		}
	}
	return nil
}

// checkRestoredErasures searches the files of a restored copy, unless it reports that they may have erased values. The copy has repeated
// the erasures after its target under other ids.
func (r *run) checkRestoredErasures(copied *server, worlds []*world) error {
	rows, err := r.client.rows(copied, "SELECT erasures('accounts') || erasures('ledger') AS list")
	if err != nil {
		return r.judge("the erasures of a copy", err)
	}
	var list []erasureStatus
	if err := json.Unmarshal([]byte(rows[0]["list"]), &list); err != nil {
		return err
	}
	if slices.ContainsFunc(list, erasureStatus.mayKeepValues) {
		return nil
	}
	return r.searchFiles(copied, slices.Concat(slices.Collect(maps.Values(r.erasures.notes))...), worlds)
}

func (r *run) awaitErasure(at *server, id string) (status erasureStatus, err error) {
	check := func() error {
		rows, err := r.client.rows(at, "SELECT erasure_status("+id+") AS status")
		if err != nil {
			return r.judge("the status of an erasure", err)
		}
		if err := json.Unmarshal([]byte(rows[0]["status"]), &status); err != nil {
			return err
		}
		if bytes.Contains(status.Pending, []byte(backupDir)) { // The segments wait for the next backup.
			if err := r.backUp(Operation{}); err != nil {
				return err
			}
			time.Sleep(5 * time.Second)
		}
		if !status.Purged {
			return violation("an erasure completes", "erasure %s waits for %s", id, status.Pending)
		}
		return nil
	}
	// The wait for a backup may follow a minute's wait for an idle publication, so each has a bound of its own.
	if !await(func() bool { return check() == nil || bytes.Contains(status.Pending, []byte(backupDir)) }) {
		err = check()
		return status, err
	}
	err = eventually(check)
	return status, err
}

// findAbandonedTopics returns the ids of the topics whose publications have lost their views. The manual leaves those copies to the user.
func (r *run) findAbandonedTopics(s *server, worlds []*world) (ids []string) {
	_ = s.current.withNode(func(_ context.Context, n *node.Node) error { // Without a node, all files are searched.
		for name := range r.published {
			isLost := func(w *world) bool { return w.of("definitions")[name] == nil }
			if topic, ok := n.Log.Topic(name); ok && slices.ContainsFunc(worlds, isLost) {
				ids = append(ids, topic.ID.String())
			}
		}
		return nil
	})
	return ids
}

func (r *run) searchFiles(s *server, notes []string, worlds []*world) error {
	if len(notes) == 0 {
		return nil
	}
	files, err := vfs.Walk(s.Files(), dataDir)
	if err != nil {
		return err
	}
	abandoned := r.findAbandonedTopics(s, worlds)
	for _, f := range files {
		if slices.ContainsFunc(abandoned, func(id string) bool { return strings.Contains(f.Path, id) }) {
			continue
		}
		content, _ := vfs.ReadFile(s.Files(), f.Path) // The server may remove the file meanwhile.
		for _, note := range notes {
			if bytes.Contains(content, []byte(note)) {
				return violation("erased values are gone", "%s of %s has %s", f.Path, s.Address, note)
			}
		}
	}
	return nil
}
