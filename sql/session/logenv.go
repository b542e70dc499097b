package session

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

var _ expr.LogEnv = (*environment)(nil)

// Log returns the log for a feature's function, restricted to the topics that the role may read.
func (e *environment) Log() log.Log {
	if e.s.who().Super {
		return e.s.db.o.Log
	}
	return restrictedLog{e.s.db.o.Log, e.s}
}

type restrictedLog struct {
	log.Log
	s *Session
}

func (r restrictedLog) mayRead(topic string) bool {
	if r.s.mayReadPast() != nil {
		if rel := r.s.db.Guard().RelationOf(topic); rel != nil && rel.Kind == catalog.Table { // The records of a table's topic are its past.
			return false
		}
	}
	return r.s.db.Guard().May(r.s.who().Role.Name, access.Read, topic) == nil
}

func (r restrictedLog) Topic(name string) (log.Topic, bool) {
	t, ok := r.Log.Topic(name)
	return t, ok && r.mayRead(name)
}

func (r restrictedLog) Topics() []log.Topic {
	return slices.DeleteFunc(slices.Clone(r.Log.Topics()), func(t log.Topic) bool { return !r.mayRead(t.Name) })
}

func (e *environment) Context() context.Context { return e.s.statementContext() }

func (e *environment) Peers() (replicated, follows bool) {
	return e.s.db.o.Circuits.Replicated(), e.s.db.o.Circuits.Follows()
}

func (e *environment) Folder(feature string) string {
	if e.s.db.o.Features == "" {
		return ""
	}
	return filepath.Join(e.s.db.o.Features, feature)
}
