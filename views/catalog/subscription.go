package catalog

import (
	"cmp"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// Subscription replicates the publications of a PostgreSQL server into tables: see docs/internals/format/subscription.md.
type Subscription struct {
	ID delta.RelationID `json:"id"`
	// Database is the id of the database that holds the tables.
	Database delta.RelationID `json:"database"`
	Name     string           `json:"name"`
	// Connection is the connection string without its passwords. The whole string is a property of the log.
	Connection   string   `json:"connection"`
	Publications []string `json:"publications"`
	// Slot is the replication slot at the source; "" is slot_name = NONE.
	Slot string `json:"slot,omitempty"`
	// Schema receives all tables; with "" each table keeps the schema that it has at the source.
	Schema         string `json:"schema,omitempty"`
	Enabled        bool   `json:"enabled,omitempty"`
	Streaming      bool   `json:"streaming,omitempty"`
	DisableOnError bool   `json:"disable_on_error,omitempty"`
	// Failover says that the source's standbys keep a copy of the slot. LocalOrigin is origin = none.
	Failover    bool `json:"failover,omitempty"`
	LocalOrigin bool `json:"local_origin,omitempty"`
	// AllowInexact accepts tables whose queries can give other results than on the source.
	AllowInexact bool `json:"allow_inexact,omitempty"`
	// Copying has the OIDs of the tables whose first copy or resync is not complete.
	Copying []delta.RelationID `json:"copying,omitempty"`
	// WALAlarm is the number of bytes of WAL that the slot may retain before an alarm is raised.
	WALAlarm int64 `json:"wal_alarm"`
	// Progress is the table that holds the source's position and the state of each table. Its owner owns the subscription.
	Progress delta.RelationID `json:"progress"`
}

// Subscriptions lists the subscriptions of all databases by id.
func (s *Snapshot) Subscriptions() []*Subscription {
	return slices.SortedFunc(maps.Values(s.subscriptions), func(a, b *Subscription) int { return cmp.Compare(a.ID, b.ID) })
}

// FindUncopied returns a table whose first copy is not complete, among some relations and those that they are computed from. It returns nil
// if there is none.
func (s *Snapshot) FindUncopied(relations []*Relation) (*Relation, *Subscription) {
	for _, sub := range s.subscriptions {
		if len(sub.Copying) == 0 {
			continue
		}
		for _, rel := range relations {
			for _, source := range s.WithSources(rel) {
				if slices.Contains(sub.Copying, source.OID()) {
					return source, sub
				}
			}
		}
	}
	return nil, nil
}

// Subscription finds a subscription of the snapshot's database by name.
func (s *Snapshot) Subscription(name string) (*Subscription, bool) {
	for _, sub := range s.subscriptions {
		if sub.Name == name && storedDatabaseID(sub.Database) == s.database {
			return sub, true
		}
	}
	return nil, false
}

// SubscriptionOwner is the OID of the role in whose name a subscription writes.
func (s *Snapshot) SubscriptionOwner(sub *Subscription) uint32 {
	if progress, ok := s.byID.get(sub.Progress); ok {
		return progress.OwnerID()
	}
	return FirstRole
}
