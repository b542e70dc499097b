package log

import (
	"strconv"
	"time"
)

// As in Kafka, a broker setting such as log.retention.ms supplies the default of a topic setting such as retention.ms. Broker settings are
// stored in the log's Properties, which all members share. This file reads them for topics and for the timeouts of transactions.

// BrokerProperty names the property that stores the value in force of a broker setting. Broker settings apply to the whole cluster.
func BrokerProperty(name string) string { return "kafka/broker/" + name }

// Inheritable reports whether a broker setting can change the default of the topic setting name. The two exceptions decide what a topic's
// records mean, so changing them for existing topics would damage the streams that are declared over them.
func Inheritable(name string) bool {
	return configs[name].Node != "" && name != "cleanup.policy" && name != "message.timestamp.type"
}

// TopicDefaults returns the defaults that broker settings give to topics, keyed by the name of the topic setting. It is nil if there are
// none.
func (p *Properties) TopicDefaults() (defaults map[string]string) {
	for name, def := range configs {
		if value, set := p.Values[BrokerProperty(def.Node)]; set && Inheritable(name) {
			if defaults == nil {
				defaults = map[string]string{}
			}
			defaults[name] = string(value)
		}
	}
	return defaults
}

const (
	// ConfigTxnTimeout is the broker setting that replaces MaxTxnTimeout.
	ConfigTxnTimeout = "transaction.max.timeout.ms"
	// LongestTxnProperty stores the highest value that ConfigTxnTimeout has ever had, because lowering the setting ends no open transaction.
	LongestTxnProperty = "kafka/longest-transaction-ms"
)

// TxnTimeoutLimit is the longest timeout that a producer may ask for.
func (p *Properties) TxnTimeoutLimit() time.Duration {
	return p.milliseconds(BrokerProperty(ConfigTxnTimeout), MaxTxnTimeout)
}

// LongestTxn is how long any Kafka transaction of this log can have been open.
func (p *Properties) LongestTxn() time.Duration {
	return max(p.milliseconds(LongestTxnProperty, 0), MaxTxnTimeout)
}

func (p *Properties) milliseconds(name string, otherwise time.Duration) time.Duration {
	n, err := strconv.ParseInt(string(p.Values[name]), 10, 32)
	if err != nil {
		return otherwise
	}
	return time.Duration(n) * time.Millisecond
}
