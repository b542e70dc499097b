package ddl

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// alterableOptions are the options of a subscription that both CREATE and ALTER ... SET take.
var alterableOptions = []string{"slot_name", "enabled", "streaming", "disable_on_error", "wal_alarm_mb", "binary", "synchronous_commit", "two_phase", "failover", "origin",
	"allow_inexact"}

// subscriptionStatement checks a statement about subscriptions; nil for another one.
func (a *checker) subscriptionStatement(n *pg.Node) (plan.Statement, error) {
	switch t := n.Node.(type) {
	case *pg.Node_CreateSubscriptionStmt:
		c := t.CreateSubscriptionStmt
		s := &plan.Subscription{What: plan.CreateSubscription, Name: c.Subname, Connection: &c.Conninfo, Publications: parse.Names(c.Publication)}
		return s, a.subscriptionOptions(s, c.Options, append([]string{"copy_data", "create_slot", "connect", "schema"}, alterableOptions...))
	case *pg.Node_AlterSubscriptionStmt:
		return a.alterSubscription(t.AlterSubscriptionStmt)
	case *pg.Node_DropSubscriptionStmt:
		return &plan.Subscription{What: plan.DropSubscription, Name: t.DropSubscriptionStmt.Subname, MissingOK: t.DropSubscriptionStmt.MissingOk}, nil
	case *pg.Node_RenameStmt:
		if r := t.RenameStmt; r.RenameType == pg.ObjectType_OBJECT_SUBSCRIPTION {
			return &plan.Subscription{What: plan.AlterSubscription, Name: r.Object.GetString_().GetSval(), NewName: r.Newname}, nil
		}
	case *pg.Node_AlterOwnerStmt:
		if o := t.AlterOwnerStmt; o.ObjectType == pg.ObjectType_OBJECT_SUBSCRIPTION {
			return &plan.Subscription{What: plan.AlterSubscription, Name: o.Object.GetString_().GetSval(), Owner: new(roleSpec(o.Newowner))}, nil
		}
	}
	return nil, nil
}

func (a *checker) alterSubscription(n *pg.AlterSubscriptionStmt) (plan.Statement, error) {
	s := &plan.Subscription{What: plan.AlterSubscription, Name: n.Subname, Publications: parse.Names(n.Publication)}
	allowed := []string{"copy_data", "refresh"}
	switch n.Kind {
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_OPTIONS, pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_ENABLED:
		allowed = alterableOptions
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_CONNECTION:
		s.Connection = &n.Conninfo
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_REFRESH:
		s.What, allowed = plan.RefreshSubscription, []string{"copy_data"}
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_SET_PUBLICATION:
		s.What = plan.SetPublications
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_ADD_PUBLICATION:
		s.What = plan.AddPublications
	case pg.AlterSubscriptionType_ALTER_SUBSCRIPTION_DROP_PUBLICATION:
		s.What = plan.DropPublications
	default:
		return nil, errs.SQL(codes.FeatureNotSupported, "ALTER SUBSCRIPTION ... SKIP is not supported").
			WithHint("A row that does not fit table t goes to t__rejected, and replication continues.")
	}
	return s, a.subscriptionOptions(s, n.Options, allowed)
}

func (a *checker) subscriptionOptions(s *plan.Subscription, list []*pg.Node, allowed []string) error {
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
		if err := setSubscriptionOption(s, d); err != nil {
			return err
		}
	}
	return nil
}

// slotName is what PostgreSQL allows as the name of a replication slot.
var slotName = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

func setSubscriptionOption(s *plan.Subscription, d *pg.DefElem) error {
	v, given := parse.DefText(d)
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
		s.Schema = v
		if v == "" || len(v) > 63 || strings.HasPrefix(v, "pg_") || v == "information_schema" {
			return errs.SQL(codes.InvalidParameterValue, "a subscription cannot create tables in schema %q", v)
		}
	case "wal_alarm_mb":
		n, err := strconv.ParseInt(v, 10, 32)
		s.WALAlarm = limit.Bytes(n) * limit.MiB
		if err != nil || n <= 0 {
			return errs.SQL(codes.InvalidParameterValue, "invalid value for wal_alarm_mb: %q", v).WithHint("Give a positive number of MiB.")
		}
	case "origin":
		if s.Flags["origin"] = strings.EqualFold(v, "none"); !s.Flags["origin"] && !strings.EqualFold(v, "any") {
			return errs.SQL(codes.InvalidParameterValue, "unrecognized origin value: %q", v)
		}
	case "synchronous_commit": // every commit is durable
	default:
		if d.Defname == "streaming" && v == "parallel" {
			v = "on"
		}
		on, ok := parse.BoolText(v, given)
		if !ok {
			return errs.SQL(codes.Syntax, "%s requires a Boolean value", d.Defname)
		}
		s.Flags[d.Defname] = on
	}
	return nil
}
