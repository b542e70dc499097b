package broker

import (
	"context"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/log"
)

// Properties are cluster-wide named values outside any topic, such as credentials, ACLs and quotas. A change of them is an event: it is
// written to the journal and replicated like an append, but has no Position. This file has that event and implements log.PropertyStore.

// propertiesChanged sets and removes properties.
type propertiesChanged []property

// property is the new value of one property. A nil value removes it.
type property struct {
	name  string
	value []byte
}

func (c propertiesChanged) kind() eventKind { return eventProperties }

// apply changes the properties, and marks log.History as incomplete up to this point. It is called only for journal entries from a release that
// kept no history of such changes. Newer releases wrap the change in a timedEvent.
func (c propertiesChanged) apply(s *state) {
	s.history.Unrecorded = s.stamp(s.time)
	s.setProperties(s.properties.With(c.values()))
}

// setProperties replaces the properties, and with them the defaults that broker settings give to topics.
func (s *state) setProperties(p *log.Properties) {
	s.properties = p
	if s.topics.SetDefaults(p.TopicDefaults()) {
		s.topicsVersion++
	}
}

func (c propertiesChanged) values() map[string][]byte {
	changes := make(map[string][]byte, len(c))
	for _, p := range c {
		changes[p.name] = p.value
	}
	return changes
}

func (c propertiesChanged) encode(e *encoder) {
	e.uint(uint64(len(c)))
	for _, p := range c {
		e.string(p.name)
		if p.value == nil {
			e.uint(0)
			continue
		}
		e.uint(1)
		e.bytes(p.value)
	}
}

func decodePropertiesChanged(d *decoder) propertiesChanged {
	var c propertiesChanged
	for range d.Count() {
		p := property{name: d.Text()}
		switch d.Uint() {
		case 0:
		case 1:
			p.value = append([]byte{}, d.Bytes()...)
		default:
			d.Fail()
		}
		c = append(c, p)
	}
	return c
}

func encodeProperties(e *encoder, values map[string][]byte) {
	var all propertiesChanged
	for _, name := range slices.Sorted(maps.Keys(values)) {
		all = append(all, property{name, values[name]})
	}
	all.encode(e)
}

// Properties implements log.PropertyStore. It returns the properties as of their last durable change.
func (b *Broker) Properties() *log.Properties {
	b.durable.mu.RLock()
	defer b.durable.mu.RUnlock()
	return b.durable.mu.state.properties
}

// ChangeProperties implements log.PropertyStore. It calls decide with the newest properties, and returns once the changes that decide returns are
// durable.
func (b *Broker) ChangeProperties(ctx context.Context, decide func(*log.Properties) (map[string][]byte, error)) error {
	ticket, err := b.sequencer.change(b.leadership, func(s *state) ([]event, error) {
		set, err := decide(s.properties)
		if err != nil {
			return nil, err
		}
		if err := s.properties.Check(set); err != nil {
			return nil, err
		}
		// Even an empty change is written and waited for, because the function decide may have seen properties that are not durable yet.
		var change propertiesChanged
		for _, name := range slices.Sorted(maps.Keys(set)) {
			change = append(change, property{name, slices.Clone(set[name])})
		}
		return []event{change}, nil
	})
	if err != nil {
		return err
	}
	return ticket.Wait(ctx)
}
