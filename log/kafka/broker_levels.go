package kafka

import (
	"encoding/json"
	"maps"

	"github.com/miracledb/miracledb/log"
)

// brokerLevels are the broker settings that clients have set, on the two levels of KIP-226. Kafka's tools before 4.0 read one level, change it and
// write it back whole, so a change of one level must never touch the other.
//
// All members of the cluster share the per-broker level, own, whichever broker a request names. Any voter may become the leader of every
// partition, so a retention that applied to one member alone would delete records at the next failover.
type brokerLevels struct {
	// own are set by naming a broker, and override defaults.
	own, defaults map[string]string
}

// override is the stored marker that a setting's effective value is a per-broker value rather than a default. The effective value itself
// stays in log.BrokerProperty, where the log and members of earlier releases read it.
type override struct {
	// Value repeats the effective value. If the two differ, a leader of an earlier release has changed the setting, and the marker is
	// ignored.
	Value string `json:"value"`
	// Default is the default that Value hides; nil if none is set.
	Default *string `json:"default,omitempty"`
}

func overrideProperty(name string) string { return "kafka/broker-own/" + name }

func readBrokerLevels(p *log.Properties) brokerLevels {
	l := brokerLevels{own: map[string]string{}, defaults: map[string]string{}}
	for _, def := range brokerSettings {
		value, set := p.Values[log.BrokerProperty(def.name)]
		if !set {
			continue
		}
		var o override
		if json.Unmarshal(p.Values[overrideProperty(def.name)], &o) != nil || o.Value != string(value) {
			l.defaults[def.name] = string(value)
			continue
		}
		l.own[def.name] = o.Value
		if o.Default != nil {
			l.defaults[def.name] = *o.Default
		}
	}
	return l
}

// changesOf returns the changes of properties that make p store the levels l. A nil value deletes a property.
func (l brokerLevels) changesOf(p *log.Properties) (map[string][]byte, error) {
	changes := map[string][]byte{}
	for _, def := range brokerSettings {
		changes[log.BrokerProperty(def.name)] = nil
		changes[overrideProperty(def.name)] = nil
	}
	for name, value := range l.defaults {
		changes[log.BrokerProperty(name)] = []byte(value)
	}
	for name, value := range l.own {
		o := override{Value: value}
		if hidden, set := l.defaults[name]; set {
			o.Default = &hidden
		}
		note, err := json.Marshal(o)
		if err != nil {
			return nil, err
		}
		changes[log.BrokerProperty(name)] = []byte(value)
		changes[overrideProperty(name)] = note
	}
	maps.DeleteFunc(changes, func(property string, value []byte) bool { return value == nil && p.Values[property] == nil })
	return changes, nil
}
