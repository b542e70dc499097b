package peerset

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/log/raft"
)

const (
	// StoppedNote is the note with a member's stopped views, as a JSON array. The other notes are flags, under their names.
	StoppedNote = "stopped"
	// maxStopped bounds the names in it, since a report is sent five times a second.
	maxStopped = 20
	// WarnLag is the lag of a member from which the status warns.
	WarnLag = 10 * time.Second
)

// Notes returns the names and values that this node adds to its periodic report to the other members: its flags and its stopped views.
func (p *Set) Notes() map[string]string {
	notes := maps.Clone(p.o.SharedFlags())
	var stopped []string
	for _, s := range p.o.Runner.Status() {
		if s.Broken != nil && len(stopped) < maxStopped && !p.o.WithoutViews {
			stopped = append(stopped, s.Relation.Schema+"."+s.Relation.Name)
		}
	}
	if list, err := json.Marshal(stopped); err == nil && stopped != nil {
		notes[StoppedNote] = string(list)
	}
	return notes
}

// StoppedViews returns the names in the StoppedNote of a member.
func StoppedViews(m raft.MemberStatus) (names []string) {
	_ = json.Unmarshal([]byte(m.Report.Notes[StoppedNote]), &names) // without the note there are none
	return names
}

// Differences describes each flag, and the version, that the reachable members do not agree on.
func Differences(members []raft.MemberStatus) (texts []string) {
	values := map[string]map[string][]string{} // the ids by name and value
	for _, m := range members {
		settings := map[string]string{"the version": m.Version}
		maps.Copy(settings, m.Report.Notes)
		for name, value := range settings {
			if name != StoppedNote && m.Reachable {
				if values[name] == nil {
					values[name] = map[string][]string{}
				}
				values[name][value] = append(values[name][value], strconv.FormatUint(m.ID, 10))
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		var groups []string
		for value, ids := range values[name] {
			groups = append(groups, fmt.Sprintf("on %s it is %s", strings.Join(ids, " and "), value))
		}
		slices.Sort(groups)
		if len(groups) > 1 {
			texts = append(texts, fmt.Sprintf("%s differs between members: %s", name, strings.Join(groups, ", ")))
		}
	}
	return texts
}
