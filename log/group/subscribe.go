package group

import (
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/errs"
)

// This file resolves the subscriptions of consumer group members, by name and by regular expression, to the topics that exist. A regex
// matches only the topics that its member may see, so its result is cached for each Viewer until the topics or the ACLs change.

// maxRegex and maxProgram bound a regular expression's text and its compiled instructions. Each regex costs memory, and time whenever a
// topic is created. Both limits are needed, because a repetition count turns a short text into a long program.
const maxRegex, maxProgram = 16 << 10, 20_000

// pattern is a regular expression by which members subscribe. matches are the topics whose whole name it matches, and seen has, for each
// viewer, the matches that the viewer may see.
type pattern struct {
	re      *regexp.Regexp
	matches []string // nil if not computed since the topics last changed
	seen    map[Viewer][]string
}

// CompilePattern compiles a client's regular expression, within limits, so that it matches only whole names. Go uses RE2 syntax, which
// KIP-848 requires.
func CompilePattern(text string) (*regexp.Regexp, error) {
	if len(text) > maxRegex {
		return nil, errs.New(errs.Limit, "the regular expression is longer than %d bytes", maxRegex)
	}
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, err
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return nil, err
	}
	if len(program.Inst) > maxProgram {
		return nil, errs.New(errs.Limit, "the regular expression is too large")
	}
	return regexp.Compile(`\A(?:` + text + `)\z`)
}

// setTopics replaces the machine's topics and their visibility. A group whose subscriptions now resolve differently gets a new epoch.
func (m *Machine) setTopics(in Topics) {
	m.may = in.May
	m.topics, m.topicNames = make(map[string]Topic, len(in.All)), m.topicNames[:0]
	for _, t := range in.All {
		m.topics[t.Name] = t
		// A regex never matches an internal topic.
		if !t.Internal {
			m.topicNames = append(m.topicNames, t.Name)
		}
	}
	sort.Strings(m.topicNames)
	for _, name := range slices.Sorted(maps.Keys(m.groups)) {
		if g := m.groups[name]; g.consumers.any() {
			for _, p := range g.consumers.patterns {
				p.matches, p.seen = nil, nil
			}
			if m.resolve(g.consumers) {
				m.rebalance(g)
			}
		}
	}
}

// resolve computes the topics to which each member is subscribed, and reports whether they or their partition counts have changed.
func (m *Machine) resolve(g *consumers) (changed bool) {
	topics, patterns := map[string]Topic{}, map[string]*pattern{}
	for _, c := range g.order {
		subscribed := make([]string, 0, len(c.topics))
		add := func(name string) {
			if t, ok := m.topics[name]; ok {
				topics[name] = t
				subscribed = append(subscribed, name)
			}
		}
		for _, name := range c.topics {
			add(name)
		}
		if c.regex != "" {
			p := patterns[c.regex]
			if p == nil {
				p = g.patterns[c.regex].renew(m.topicNames)
				patterns[c.regex] = p
			}
			if _, done := p.seen[c.viewer]; !done {
				p.seen[c.viewer] = m.seen(g.patterns[c.regex], p.matches, c.viewer)
			}
			for _, name := range p.seen[c.viewer] {
				add(name)
			}
		}
		slices.Sort(subscribed)
		subscribed = slices.Compact(subscribed)
		if !slices.Equal(subscribed, c.subscribed) {
			c.subscribed, changed = subscribed, true
		}
	}
	changed = changed || !maps.Equal(topics, g.topics)
	g.topics, g.patterns = topics, patterns
	return changed
}

// renew returns a copy of the pattern without viewers, so that resolve drops the viewers of members that have left. It computes the matches
// among names unless they are cached.
func (p *pattern) renew(names []string) *pattern {
	matches := p.matches
	if matches == nil {
		matches = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !p.re.MatchString(name) })
	}
	return &pattern{re: p.re, matches: matches, seen: map[Viewer][]string{}}
}

// seen returns the matches of a pattern that a viewer may see. It reuses the result in before, if that has one.
func (m *Machine) seen(before *pattern, matches []string, who Viewer) []string {
	if names, done := before.seen[who]; done {
		return names
	}
	if m.may == nil {
		return matches
	}
	return slices.DeleteFunc(slices.Clone(matches), func(name string) bool { return !m.may(who, name) })
}

// subscribe applies a heartbeat's subscription and other attributes to the member, and reports whether the subscription has changed.
func (m *Machine) subscribe(g *consumers, c *consumer, in ConsumerHeartbeat) (changed bool, fault *Fault) {
	if in.Regex != nil && *in.Regex != "" && g.patterns[*in.Regex] == nil {
		re, err := CompilePattern(*in.Regex)
		if err != nil {
			return false, &Fault{invalidRegex, err.Error()}
		}
		g.patterns[*in.Regex] = &pattern{re: re}
	}
	if in.Regex != nil && *in.Regex != c.regex {
		c.regex, changed = *in.Regex, true
	}
	if in.Viewer != c.viewer {
		c.viewer, changed = in.Viewer, changed || c.regex != ""
	}
	if in.Topics != nil {
		topics := slices.Clone(in.Topics)
		slices.Sort(topics)
		if topics = slices.Compact(topics); !slices.Equal(topics, c.topics) {
			c.topics, changed = topics, true
		}
	}
	if in.RebalanceTimeout > 0 {
		c.rebalance = in.RebalanceTimeout
	}
	if in.Assignor != "" {
		c.assignor = in.Assignor
	}
	if in.Rack != "" {
		c.rack = in.Rack
	}
	c.clientID, c.clientHost = in.ClientID, in.ClientHost
	return changed, nil
}
