package version

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/columnar"
)

// Mirrors are the views that a version also has as columns. A mirror that becomes complete between two ticks joins the version that
// is already published.
type Mirrors struct {
	mu struct {
		sync.Mutex
		byID map[delta.RelationID]mirror
	}
}

type mirror struct {
	snapshot *columnar.Snapshot
	read     *atomic.Bool
}

// Add takes over a snapshot that has a view's rows as of the version. It is called once for a view. Each Read of the view sets read.
func (m *Mirrors) Add(id delta.RelationID, snapshot *columnar.Snapshot, read *atomic.Bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.byID == nil {
		m.mu.byID = map[delta.RelationID]mirror{}
	}
	m.mu.byID[id] = mirror{snapshot, read}
}

// Read returns a view's columns, if the version has them.
func (m *Mirrors) Read(id delta.RelationID) (*columnar.Relation, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	found, ok := m.mu.byID[id]
	if !ok {
		return nil, false
	}
	found.read.Store(true)
	return found.snapshot.Relation(id)
}

func (m *Mirrors) close() (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, each := range m.mu.byID {
		err = errors.Join(err, each.snapshot.Close())
	}
	return err
}
