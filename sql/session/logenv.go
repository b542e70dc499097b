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

// This file implements expr.LogEnv, through which the SQL functions of optional features (package features) read the log's records directly.

var _ expr.LogEnv = (*environment)(nil)

// Log returns the log for the SQL function of an optional feature. Unless the role is a superuser, the log hides the topics that the role may
// not read.
func (e *environment) Log() log.Log {
	if e.s.who().Super {
		return e.s.db.o.Log
	}
	return restrictedLog{screenedLog{e.s.db.o.Log, e.s.db, e.s.who().Role.Name}, e.s}
}

// restrictedLog is a log whose Topic and Topics return only the topics that the session's role may read.
type restrictedLog struct {
	log.Log
	s *Session
}

func (r restrictedLog) mayRead(topic string) bool {
	if r.s.mayReadPast() != nil {
		// A table's topic holds the earlier versions of its rows, which a user who has logged in through an identity provider may not read.
		if rel := r.s.db.Guard().RelationOf(topic); rel != nil && rel.Kind == catalog.Table {
			return false
		}
	}
	return r.s.guard().May(r.s.who().Role.Name, access.Read, topic) == nil
}

func (r restrictedLog) Topic(name string) (log.Topic, bool) {
	t, ok := r.Log.Topic(name)
	return t, ok && r.mayRead(name)
}

func (r restrictedLog) Topics() []log.Topic {
	return slices.DeleteFunc(slices.Clone(r.Log.Topics()), func(t log.Topic) bool { return !r.mayRead(t.Name) })
}

func (e *environment) Context() context.Context { return e.s.statementContext() }

// Peers reports whether the node is a member of a cluster, and whether another node writes its log.
func (e *environment) Peers() (replicated, follows bool) {
	return e.s.db.o.Circuits.Replicated(), e.s.db.o.Circuits.Follows()
}

// Folder returns the directory for the files of a feature, or "" if the server has none.
func (e *environment) Folder(feature string) string {
	if e.s.db.o.Features == "" {
		return ""
	}
	return filepath.Join(e.s.db.o.Features, feature)
}
