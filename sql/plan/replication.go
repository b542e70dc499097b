package plan

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/views/catalog"
)

// DefinePublication is CREATE PUBLICATION and ALTER PUBLICATION.
type DefinePublication struct {
	definition
	Name, NewName     string
	Create, AllTables bool
	// Options are those given; "" resets one.
	Options map[string]string
	// Add and Remove change the members. With Only, all members that Add does not list are removed (SET TABLE).
	Add, Remove []*catalog.Relation
	Only        bool
	// Selections are the row filters and column lists of Add.
	Selections map[delta.RelationID]*catalog.Selection
}

// DropPublication is DROP PUBLICATION.
type DropPublication struct {
	definition
	Names     []string
	MissingOK bool
}

func (s *DefinePublication) Tag() string {
	if s.Create {
		return "CREATE PUBLICATION"
	}
	return "ALTER PUBLICATION"
}

func (*DropPublication) Tag() string { return "DROP PUBLICATION" }

// Subscription is CREATE, ALTER and DROP SUBSCRIPTION.
type Subscription struct {
	maintenance   // it runs in transactions of its own, which take the catalog lock
	What          SubscriptionAction
	Name, NewName string
	Owner         *RoleName
	Connection    *string
	Publications  []string
	MissingOK     bool
	// Flags are the Boolean options that the statement names. Flags["origin"] is true for origin = none.
	Flags map[string]bool
	// Slot is nil when slot_name is not named, and points to "" for NONE.
	Slot     *string
	Schema   string
	WALAlarm limit.Bytes
	// Table is the argument of resync_table.
	Table *catalog.Relation
}

// SubscriptionAction says what a Subscription statement does.
type SubscriptionAction uint8

// The actions. AlterSubscription changes the name, owner, connection or options.
const (
	CreateSubscription SubscriptionAction = iota
	DropSubscription
	AlterSubscription
	RefreshSubscription
	SetPublications
	AddPublications
	DropPublications
	// ResyncTable is a call of resync_table.
	ResyncTable
)

// Tag is the command tag.
func (s *Subscription) Tag() string {
	switch s.What {
	case CreateSubscription:
		return "CREATE SUBSCRIPTION"
	case DropSubscription:
		return "DROP SUBSCRIPTION"
	}
	return "ALTER SUBSCRIPTION"
}

// Flag returns a Boolean option, or otherwise when the statement does not name it.
func (s *Subscription) Flag(name string, otherwise bool) bool {
	if on, named := s.Flags[name]; named {
		return on
	}
	return otherwise
}
