package views

import (
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
)

// History is a kind of old data that is removed unless a reader holds it.
type History string

// The kinds of history.
const (
	// LogRecords are what retention and compaction remove from topics.
	LogRecords History = "log"
	// UndoRecords are the earlier rows of tables and views.
	UndoRecords History = "undo records"
	// ExpiringRows are the rows of streams and append-only views that have a retention.
	ExpiringRows History = "expiring rows"
	// WaitingChanges are the changes that a view has not processed yet.
	WaitingChanges History = "changes"
)

// HistoryHold says that a reader still needs the history after a Position.
type HistoryHold struct {
	// Holder is the name under which the reader is registered. Name distinguishes the holds of one reader, and may be empty.
	Holder, Name string
	Keeps        History
	// Relation is 0 for all relations.
	Relation delta.RelationID
	After    delta.Position
}

// Holders is the registry of the readers that still need old data. Code that removes old data consults it first. The zero value is ready
// for use.
type Holders struct {
	mu      sync.Mutex
	sources []holdSource
}

type holdSource struct {
	holder string
	keeps  History
	list   func(delta.RelationID) []HistoryHold
}

// Register adds a reader. list returns the reader's holds on a relation, or all its holds for relation 0. It need not set Holder and Keeps.
func (h *Holders) Register(holder string, keeps History, list func(delta.RelationID) []HistoryHold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sources = append(slices.Clip(h.sources), holdSource{holder, keeps, list})
}

func (h *Holders) registered() []holdSource {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.sources
}

// Names returns the readers that may hold a kind of history.
func (h *Holders) Names(keeps History) (names []string) {
	for _, s := range h.registered() {
		if s.keeps == keeps {
			names = append(names, s.holder)
		}
	}
	return names
}

// Find returns the holds on one kind of history of a relation, the oldest first. "" stands for all kinds, and 0 for all relations.
func (h *Holders) Find(keeps History, relation delta.RelationID) (holds []HistoryHold) {
	for _, s := range h.registered() {
		if keeps != "" && s.keeps != keeps {
			continue
		}
		for _, hold := range s.list(relation) {
			hold.Holder, hold.Keeps = s.holder, s.keeps
			holds = append(holds, hold)
		}
	}
	slices.SortStableFunc(holds, func(a, b HistoryHold) int { return a.After.Compare(b.After) })
	return holds
}

// Floor returns the Position after which some reader needs a kind of history of a relation. isHeld is false if none does.
func (h *Holders) Floor(keeps History, relation delta.RelationID) (_ delta.Position, isHeld bool) {
	holds := h.Find(keeps, relation)
	if len(holds) == 0 {
		return delta.Position{}, false
	}
	return holds[0].After, true
}
