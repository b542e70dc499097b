package access

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// Resource, Pattern, Operation and Permission are Kafka's ResourceType, PatternType, AclOperation and AclPermissionType, with the protocol's
// numbers.
type (
	Resource   int8
	Pattern    int8
	Operation  int8
	Permission int8
)

// The kinds. ResourceAny is for filters only.
const (
	ResourceAny   Resource = 1
	Topic         Resource = 2
	Group         Resource = 3
	Cluster       Resource = 4
	Transactional Resource = 5
)

// ClusterName is the only thing of the kind Cluster.
const ClusterName = "kafka-cluster"

// The patterns; the first two are for filters only.
const (
	PatternAny   Pattern = 1
	PatternMatch Pattern = 2
	Literal      Pattern = 3 // "*" is all
	Prefixed     Pattern = 4
)

// The operations; OperationAny is for filters only.
const (
	OperationAny    Operation = 1
	All             Operation = 2
	Read            Operation = 3
	Write           Operation = 4
	Create          Operation = 5
	Delete          Operation = 6
	Alter           Operation = 7
	Describe        Operation = 8
	ClusterAction   Operation = 9
	DescribeConfigs Operation = 10
	AlterConfigs    Operation = 11
	IdempotentWrite Operation = 12
)

// The permissions; PermissionAny is for filters only.
const (
	PermissionAny Permission = 1
	Deny          Permission = 2
	Allow         Permission = 3
)

// Operations are what can be done with things of each kind.
var Operations = map[Resource][]Operation{
	Topic:         {Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs},
	Group:         {Read, Delete, Describe, DescribeConfigs, AlterConfigs},
	Cluster:       {Create, ClusterAction, DescribeConfigs, AlterConfigs, Alter, IdempotentWrite, Describe},
	Transactional: {Write, Describe},
}

// implied lists, for an operation, the operations that grant it when an ACL allows them, as in Kafka's AclAuthorizer.
var implied = map[Operation][]Operation{
	Describe:        {Describe, Read, Write, Delete, Alter},
	DescribeConfigs: {DescribeConfigs, AlterConfigs},
}

// ACL says that a principal ("User:*": everybody) from a host ("*": everywhere) may, or may not, do something.
type ACL struct {
	Target     `json:"-"`
	Principal  string     `json:"principal"`
	Host       string     `json:"host"`
	Operation  Operation  `json:"operation"`
	Permission Permission `json:"permission"`
}

// Target is the resources to which an ACL applies: Kafka's ResourcePattern. The ACLs of one Target are stored in one property of the log.
type Target struct {
	Resource Resource
	Pattern  Pattern
	Name     string
}

const (
	aclPrefix   = "acl/" // acl/RESOURCE/PATTERN/NAME
	everybody   = "User:*"
	anywhere    = "*"
	wildcard    = "*"
	maxACLField = 512
)

var resourceWords = map[Resource]string{Topic: "TOPIC", Group: "GROUP", Cluster: "CLUSTER", Transactional: "TRANSACTIONAL_ID"}
var patternWords = map[Pattern]string{Literal: "LITERAL", Prefixed: "PREFIXED"}

func (t Target) property() string {
	return aclPrefix + resourceWords[t.Resource] + "/" + patternWords[t.Pattern] + "/" + t.Name
}

// parseTarget reads the name of a property.
func parseTarget(property string) (t Target, ok bool) {
	parts := strings.SplitN(strings.TrimPrefix(property, aclPrefix), "/", 3)
	if len(parts) != 3 {
		return t, false
	}
	for r, word := range resourceWords {
		if word == parts[0] {
			t.Resource = r
		}
	}
	for p, word := range patternWords {
		if word == parts[1] {
			t.Pattern = p
		}
	}
	t.Name = parts[2]
	return t, t.Resource != 0 && t.Pattern != 0
}

// Check refuses what no ACL can be. Errors: Invalid.
func (a ACL) Check() error {
	_, target := resourceWords[a.Resource]
	_, pattern := patternWords[a.Pattern]
	namesCluster := a.Pattern == Literal && (a.Name == ClusterName || a.Name == wildcard)
	kind, name, found := strings.Cut(a.Principal, ":")
	switch {
	case !target || !pattern:
		return errs.New(errs.Invalid, "an ACL must apply to a topic, group, cluster or transactional id, by a literal or prefixed name")
	case a.Name == "" || len(a.Name) > maxACLField:
		return errs.New(errs.Invalid, "an ACL's resource name must have 1 to %d bytes", maxACLField)
	case a.Resource == Cluster && !namesCluster:
		return errs.New(errs.Invalid, "the cluster's name is %s, not %q", ClusterName, a.Name)
	case !found || kind == "" || name == "" || len(a.Principal) > maxACLField:
		return errs.New(errs.Invalid, "a principal must be TYPE:NAME, such as User:ann, not %q", a.Principal)
	case a.Host == "" || len(a.Host) > maxACLField:
		return errs.New(errs.Invalid, "an ACL's host must be an address, or * for all")
	case a.Operation != All && !slices.Contains(Operations[a.Resource], a.Operation):
		return errs.New(errs.Invalid, "operation %d does not apply to %s", a.Operation, resourceWords[a.Resource])
	case a.Permission != Allow && a.Permission != Deny:
		return errs.New(errs.Invalid, "an ACL must allow or deny")
	}
	return nil
}

// Filter chooses ACLs; nil strings are any.
type Filter struct {
	Resource        Resource
	Pattern         Pattern
	Name            *string
	Principal, Host *string
	Operation       Operation
	Permission      Permission
}

func (f *Filter) matches(a *ACL) bool {
	is := func(want *string, have string) bool { return want == nil || *want == have }
	return (f.Resource == ResourceAny || f.Resource == a.Resource) && f.names(a) && is(f.Principal, a.Principal) && is(f.Host, a.Host) &&
		(f.Operation == OperationAny || f.Operation == a.Operation) && (f.Permission == PermissionAny || f.Permission == a.Permission)
}

// names reports whether the filter's name and pattern choose an ACL: PatternMatch chooses all that are about the name.
func (f *Filter) names(a *ACL) bool {
	switch {
	case f.Pattern == PatternMatch && f.Name != nil:
		return a.covers(*f.Name)
	case f.Pattern != PatternAny && f.Pattern != PatternMatch && f.Pattern != a.Pattern:
		return false
	}
	return f.Name == nil || *f.Name == a.Name
}

// covers reports whether the target is about a name.
func (t *Target) covers(name string) bool {
	if t.Pattern == Prefixed {
		return strings.HasPrefix(name, t.Name)
	}
	return t.Name == name || t.Name == wildcard
}

// acls are the ACLs of a Snapshot.
type acls struct {
	byTarget map[Target][]ACL
	// prefixes are the lengths of the prefixed names of each kind.
	prefixes map[Resource][]int
}

func (s *acls) read(property string, value []byte) {
	t, ok := parseTarget(property)
	var list []ACL
	if !ok || json.Unmarshal(value, &list) != nil {
		return
	}
	for i := range list {
		list[i].Target = t
	}
	s.byTarget[t] = list
	if t.Pattern == Prefixed && !slices.Contains(s.prefixes[t.Resource], len(t.Name)) {
		s.prefixes[t.Resource] = append(s.prefixes[t.Resource], len(t.Name))
	}
}

// ACLs lists those that a filter chooses.
func (s *Snapshot) ACLs(f Filter) (out []ACL) {
	for _, list := range s.acls.byTarget {
		for i := range list {
			if f.matches(&list[i]) {
				out = append(out, list[i])
			}
		}
	}
	slices.SortFunc(out, func(a, b ACL) int { return strings.Compare(a.property(), b.property()) })
	return out
}

// about visits the ACLs that apply to a resource by its name, the wildcard or a prefix, until visit returns false.
func (s *acls) about(r Resource, name string, visit func(*ACL) bool) {
	each := func(t Target) bool {
		list := s.byTarget[t]
		for i := range list {
			if !visit(&list[i]) {
				return false
			}
		}
		return true
	}
	if !each(Target{r, Literal, name}) || (name != wildcard && !each(Target{r, Literal, wildcard})) {
		return
	}
	for _, n := range s.prefixes[r] {
		if n <= len(name) && !each(Target{r, Prefixed, name[:n]}) {
			return
		}
	}
}

// Policy is the rules of authorization other than ACLs.
type Policy struct {
	// Super may do everything.
	Super []Principal
	// Everyone allows all operations on a resource that has no ACL (allow.everyone.if.no.acl.found).
	Everyone bool
	// Judge, if not nil, applies SQL's grants and policies to a topic: granted suffices unless an ACL denies, and refused is final. For the topic
	// "" it reports whether anything is granted on any topic.
	Judge func(who Principal, op Operation, topic string) (granted, refused bool)
}

// May reports whether a principal from a host may do something: an ACL that denies wins over all that allow it.
func (s *Snapshot) May(p Policy, who Principal, host string, op Operation, r Resource, name string) bool {
	if slices.Contains(p.Super, who) {
		return true
	}
	found, allowed, denied := s.Verdict(who, host, op, r, name)
	if r == Topic && p.Judge != nil && !denied {
		granted, refused := p.Judge(who, op, name)
		allowed, denied = allowed || granted, refused
	}
	if !found && !denied && !allowed {
		return p.Everyone
	}
	return allowed && !denied
}

// Verdict consults only the ACLs. It reports whether the resource has any, and whether one allows or denies the operation to this client.
func (s *Snapshot) Verdict(who Principal, host string, op Operation, r Resource, name string) (found, allowed, denied bool) {
	s.acls.about(r, name, func(a *ACL) bool {
		found = true
		if !a.concerns(who, host) {
			return true
		}
		if a.Permission == Deny {
			denied = a.Operation == op || a.Operation == All
		} else {
			allowed = allowed || a.grants(op)
		}
		return !denied
	})
	return found, allowed, denied
}

func (a *ACL) concerns(who Principal, host string) bool {
	return (a.Principal == everybody || a.Principal == string(who)) && (a.Host == anywhere || sameHost(a.Host, host))
}

// sameHost reports whether two texts are the same address. An IPv6 address has several spellings.
func sameHost(a, b string) bool {
	if a == b || !strings.Contains(a, ":") {
		return a == b
	}
	x, err := netip.ParseAddr(a)
	y, err2 := netip.ParseAddr(b)
	return err == nil && err2 == nil && x.Unmap() == y.Unmap()
}

func (a *ACL) grants(op Operation) bool {
	return a.Operation == All || a.Operation == op || slices.Contains(implied[op], a.Operation)
}

// denies reports whether the ACL denies an operation. Unlike a grant, a denial implies no other operations.
func (a *ACL) denies(op Operation) bool {
	return a.Permission == Deny && (a.Operation == op || a.Operation == All)
}

// MayAny reports whether a principal may perform an operation on at least one resource of a kind. That is so if an ACL allows it on some
// target, and no ACL denies it on all of that target.
func (s *Snapshot) MayAny(p Policy, who Principal, host string, op Operation, r Resource) bool {
	if slices.Contains(p.Super, who) {
		return true
	}
	if r == Topic && p.Judge != nil {
		if granted, _ := p.Judge(who, op, ""); granted {
			return true
		}
	}
	var denied []Target
	for t, list := range s.acls.byTarget {
		for i := range list {
			if a := &list[i]; t.Resource == r && a.denies(op) && a.concerns(who, host) {
				denied = append(denied, t)
			}
		}
	}
	isAllDenied := func(t Target) bool {
		return slices.ContainsFunc(denied, func(d Target) bool { return d.includes(t) })
	}
	if p.Everyone {
		return !isAllDenied(Target{r, Literal, wildcard})
	}
	for t, list := range s.acls.byTarget {
		for i := range list {
			a := &list[i]
			isAllowed := t.Resource == r && a.Permission == Allow && a.concerns(who, host) && a.grants(op)
			if isAllowed && !isAllDenied(t) {
				return true
			}
		}
	}
	return false
}

// includes reports whether t matches the names of another target of its kind.
func (t *Target) includes(other Target) bool {
	if *t == other || t.isWildcard() {
		return true
	}
	return t.Pattern == Prefixed && !other.isWildcard() && strings.HasPrefix(other.Name, t.Name)
}

// isWildcard reports whether t matches every name. In a prefix, an asterisk is an ordinary character.
func (t *Target) isWildcard() bool { return t.Pattern == Literal && t.Name == wildcard }

// changeACLs returns the new value of a target's property: its ACLs that keep accepts, followed by more. It returns nil if none are left.
func changeACLs(p *log.Properties, t Target, keep func(*ACL) bool, more ...ACL) ([]byte, error) {
	var list []ACL
	if value, ok := p.Values[t.property()]; ok {
		if err := json.Unmarshal(value, &list); err != nil {
			return nil, errs.New(errs.Corrupt, "property %s: %w", t.property(), err)
		}
	}
	list = slices.DeleteFunc(list, func(a ACL) bool { a.Target = t; return !keep(&a) })
	for _, a := range more {
		a.Target = Target{} // The decoded ACLs have no Target, and must compare equal.
		if !slices.Contains(list, a) {
			list = append(list, a)
		}
	}
	if len(list) == 0 {
		return nil, nil
	}
	return json.Marshal(list)
}

// moveACLs adds to set the properties whose ACLs pass to the successors of their principals. The successor "" removes them. A role that is
// named * has no ACLs, because its principal is the wildcard.
func (s *Snapshot) moveACLs(set map[string][]byte, successors map[Principal]Principal) (err error) {
	moves := func(a ACL) bool {
		_, ok := successors[Principal(a.Principal)]
		return ok && a.Principal != everybody
	}
	for t, list := range s.acls.byTarget {
		if !slices.ContainsFunc(list, moves) {
			continue
		}
		var kept []ACL
		for _, a := range list {
			if moves(a) {
				a.Principal = string(successors[Principal(a.Principal)])
				if a.Principal == "" || a.Principal == everybody {
					continue
				}
			}
			kept = append(kept, a)
		}
		if set[t.property()], err = changeACLs(&log.Properties{}, t, nil, kept...); err != nil {
			return err
		}
	}
	return nil
}
