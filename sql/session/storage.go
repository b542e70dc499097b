package session

import "github.com/miracledb/miracledb/sql/pgcatalog"

// Storage implements pgcatalog.Storage. It lists what uses the disk. The result monitors is true if the role may monitor the whole server.
func (e *environment) Storage() (_ []pgcatalog.Stored, monitors bool) {
	db := e.s.db
	if db.o.Storage == nil {
		return nil, false
	}
	return db.o.Storage(), db.Guard().Monitors(e.s.who().Role.Name)
}

// HistoryHolds implements pgcatalog.HistoryHolds. It lists what keeps old data from being removed, but only for a role that may monitor the
// server.
func (e *environment) HistoryHolds() []pgcatalog.HistoryHold {
	db := e.s.db
	if db.o.HistoryHolds == nil || !db.Guard().Monitors(e.s.who().Role.Name) {
		return nil
	}
	return db.o.HistoryHolds()
}
