package plan

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// Subscription is CREATE, ALTER and DROP SUBSCRIPTION.
type Subscription struct {
	What          SubscriptionAction
	Name, NewName string
	Owner         *RoleName
	Connection    *string
	Publications  []string
	MissingOK     bool
	// Flags are the Boolean options that the statement names.
	Flags map[string]bool
	// Slot is nil when slot_name is not named, and points to "" for NONE.
	Slot     *string
	Schema   string
	WALAlarm limit.Bytes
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

// Flag gives a Boolean option, or otherwise when the statement does not name it.
func (s *Subscription) Flag(name string, otherwise bool) bool {
	if on, named := s.Flags[name]; named {
		return on
	}
	return otherwise
}

// alterableOptions are the options of a subscription that both CREATE and ALTER ... SET take.
var alterableOptions = []string{"slot_name", "enabled", "streaming", "disable_on_error", "wal_alarm_mb", "binary", "synchronous_commit", "two_phase"}

// subscriptionStatement checks a statement about subscriptions; nil for another one.
func (a *analyzer) subscriptionStatement(n *pg.Node) (Statement, error) {
	switch t := n.Node.(type) {
	case *pg.Node_CreateSubscriptionStmt:
		c := t.CreateSubscriptionStmt
		s := &Subscription{What: CreateSubscription, Name: c.Subname, Connection: &c.Conninfo, Publications: names(c.Publication)}
		return s, a.subscriptionOptions(s, c.Options, append([]string{"copy_data", "create_slot", "connect", "schema"}, alterableOptions...))
	case *pg.Node_AlterSubscriptionStmt:
		return a.alterSubscription(t.AlterSubscriptionStmt)
	case *pg.Node_DropSubscriptionStmt:
		return &Subscription{What: DropSubscription, Name: t.DropSubscriptionStmt.Subname, MissingOK: t.DropSubscriptionStmt.MissingOk}, nil
	case *pg.Node_RenameStmt:
		if r := t.RenameStmt; r.RenameType == pg.ObjectType_OBJECT_SUBSCRIPTION {
			return &Subscription{What: AlterSubscription, Name: r.Object.GetString_().GetSval(), NewName: r.Newname}, nil
		}
	case *pg.Node_AlterOwnerStmt:
		if o := t.AlterOwnerStmt; o.ObjectType == pg.ObjectType_OBJECT_SUBSCRIPTION {
			return &Subscription{What: AlterSubscription, Name: o.Object.GetString_().GetSval(), Owner: new(roleSpec(o.Newowner))}, nil
		}
	}
	return nil, nil
}

func (a *analyzer) alterSubscription(n *pg.AlterSubscriptionStmt) (Statement, error) {
	s := &Subscription{What: AlterSubscription, Name: n.Subname, Publications: names(n.Publication)}
	allowed := []string{"copy_data", "refresh"}
	switch n.Kind {
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_OPTIONS, pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_ENABLED:
		allowed = alterableOptions
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_CONNECTION:
		s.Connection = &n.Conninfo
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_REFRESH:
		s.What, allowed = RefreshSubscription, []string{"copy_data"}
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_SET_PUBLICATION:
		s.What = SetPublications
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_ADD_PUBLICATION:
		s.What = AddPublications
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_DROP_PUBLICATION:
		s.What = DropPublications
	default:
		return nil, errs.SQL(codes.FeatureNotSupported, "ALTER SUBSCRIPTION ... SKIP is not supported").
			WithHint("A row that does not fit table t goes to t__rejected, and replication continues.")
	}
	return s, a.subscriptionOptions(s, n.Options, allowed)
}

func (a *analyzer) subscriptionOptions(s *Subscription, list []*pg.Node, allowed []string) error {
	s.Flags = map[string]bool{}
	seen := map[string]bool{}
	for _, n := range list {
		d := n.GetDefElem()
		if !slices.Contains(allowed, d.Defname) {
			return errs.SQL(codes.Syntax, "unrecognized subscription parameter: %q", d.Defname).
				WithHint("This statement takes %s.", strings.Join(allowed, ", "))
		}
		if seen[d.Defname] {
			return errs.SQL(codes.Syntax, "conflicting or redundant options").At(a.pos(d.Location))
		}
		seen[d.Defname] = true
		if err := s.setOption(d); err != nil {
			return err
		}
	}
	return nil
}

// slotName is what PostgreSQL allows as the name of a replication slot.
var slotName = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

func (s *Subscription) setOption(d *pg.DefElem) error {
	v, given := defText(d)
	switch d.Defname {
	case "slot_name":
		if !slotName.MatchString(v) {
			return errs.SQL(codes.InvalidName, "invalid replication slot name %q", v).
				WithHint("A slot's name has 1 to 63 lower case letters, digits and underscores.")
		}
		if v == "none" {
			v = ""
		}
		s.Slot = &v
	case "schema":
		if s.Schema = v; v == "" || len(v) > 63 || strings.HasPrefix(v, "pg_") || v == "information_schema" {
			return errs.SQL(codes.InvalidParameterValue, "a subscription cannot create tables in schema %q", v)
		}
	case "wal_alarm_mb":
		n, err := strconv.ParseInt(v, 10, 32)
		if s.WALAlarm = limit.Bytes(n) * limit.MiB; err != nil || n <= 0 {
			return errs.SQL(codes.InvalidParameterValue, "invalid value for wal_alarm_mb: %q", v).WithHint("Give a positive number of MiB.")
		}
	case "synchronous_commit": // every commit is durable
	default:
		if d.Defname == "streaming" && v == "parallel" {
			v = "on"
		}
		on, ok := boolText(v, given)
		if !ok {
			return errs.SQL(codes.Syntax, "%s requires a Boolean value", d.Defname)
		}
		s.Flags[d.Defname] = on
	}
	return nil
}
