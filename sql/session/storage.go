package session

import "github.com/miracledb/miracledb/sql/pgcatalog"

// Storage: see pgcatalog.Storage.
func (e *environment) Storage() (_ []pgcatalog.Stored, monitors bool) {
	db := e.s.db
	if db.o.Storage == nil {
		return nil, false
	}
	return db.o.Storage(), db.Guard().Monitors(e.s.who().Role.Name)
}

// HistoryHolds implements pgcatalog.HistoryHolds.
func (e *environment) HistoryHolds() []pgcatalog.HistoryHold {
	db := e.s.db
	if db.o.HistoryHolds == nil || !db.Guard().Monitors(e.s.who().Role.Name) {
		return nil
	}
	return db.o.HistoryHolds()
}
