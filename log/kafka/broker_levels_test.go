package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
)

// describeSettings asks for the named settings of a resource, with their synonyms. Without names it sends an empty list, which is not null.
func (p *peer) describeSettings(kind kmsg.ConfigResourceType, name string, settings ...string) []kmsg.DescribeConfigsResponseResourceConfig {
	p.t.Helper()
	resource := kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name, ConfigNames: append([]string{}, settings...)}
	q := &kmsg.DescribeConfigsRequest{Version: 4, IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{resource}}
	return p.ask(q).(*kmsg.DescribeConfigsResponse).Resources[0].Configs
}

// expectSources checks the synonyms of a setting, each as VALUE SOURCE, and that the first of them is in force.
func (p *peer) expectSources(kind kmsg.ConfigResourceType, name, setting string, want ...string) {
	p.t.Helper()
	var got []string
	for _, c := range p.describeSettings(kind, name, setting) {
		for _, s := range c.ConfigSynonyms {
			got = append(got, fmt.Sprint(*s.Value, " ", s.Source))
		}
		if inForce := fmt.Sprint(*c.Value, " ", c.Source); inForce != got[0] {
			p.t.Errorf("%s of %q is %s, and its first synonym %s", setting, name, inForce, got[0])
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		p.t.Errorf("%s of %q has the sources %q, want %q", setting, name, got, want)
	}
}

func (p *peer) mustAlterBroker(node string, settings ...string) {
	p.t.Helper()
	if err := p.alterSettings(brokerResource, node, settings...); err != nil {
		p.t.Fatal(err)
	}
}

const (
	retentionSetting = "log.retention.ms"
	weekByDefault    = "604800000 DEFAULT_CONFIG"
)

func TestOwnBrokerSettingsAndDefaultsAreSeparate(t *testing.T) {
	l, catalog := newLog(t)
	p := dial(t, serve(t, l, catalog))
	p.askToCreate("t")
	p.expectSources(brokerResource, "", retentionSetting)
	p.mustAlterBroker("", "log.retention.ms=-1")
	p.mustAlterBroker("1", "log.retention.ms=5000")
	p.mustAlterBroker("", "log.retention.ms=9000")
	const own, shared = "5000 DYNAMIC_BROKER_CONFIG", "9000 DYNAMIC_DEFAULT_BROKER_CONFIG"
	p.expectSources(brokerResource, "", retentionSetting, shared)
	p.expectSources(brokerResource, "1", retentionSetting, own, shared, weekByDefault)
	p.expectSources(topicResource, "t", "retention.ms", own, shared, weekByDefault)
	if topic, _ := l.Topic("t"); topic.Number("retention.ms") != 5000 {
		t.Errorf("the log keeps records for %d ms", topic.Number("retention.ms"))
	}

	replacement := kmsg.AlterConfigsRequestResource{ResourceType: brokerResource, ResourceName: "1",
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "num.partitions", Value: new("2")}}}
	p.ask(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{replacement}})
	p.mustAlterBroker("1", retentionSetting)
	p.expectSources(topicResource, "t", "retention.ms", shared, weekByDefault)
	p.mustAlterBroker("", retentionSetting, "num.partitions")
	p.expectSources(topicResource, "t", "retention.ms", weekByDefault)
	p.expectSources(brokerResource, "1", "num.partitions", "2 DYNAMIC_BROKER_CONFIG", "1 DEFAULT_CONFIG")
}

func TestAnEmptyListOfNamesDescribesAllSettings(t *testing.T) {
	l, catalog := newLog(t)
	p := dial(t, serve(t, l, catalog))
	p.askToCreate("t")
	p.mustAlterBroker("", "num.partitions=2")
	got := []int{len(p.describeSettings(topicResource, "t")), len(p.describeSettings(brokerResource, "1")), len(p.describeSettings(brokerResource, ""))}
	if want := []int{len(log.ConfigNames()), len(brokerSettings), 1}; fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("a topic, a broker and the default have %v settings, want %v", got, want)
	}
}

// An earlier release reads and writes only the value in force, also when it leads a cluster that is being upgraded.
func TestBrokerSettingsOfAnEarlierRelease(t *testing.T) {
	l, catalog := newLog(t)
	p := dial(t, serve(t, l, catalog))
	const property = "kafka/broker/log.retention.ms"
	store := func(value []byte) {
		t.Helper()
		if err := l.ChangeProperties(t.Context(), func(*log.Properties) (map[string][]byte, error) { return map[string][]byte{property: value}, nil }); err != nil {
			t.Fatal(err)
		}
	}
	store([]byte("-1"))
	p.mustAlterBroker("1", "log.retention.ms=5000")
	p.expectSources(brokerResource, "1", retentionSetting, "5000 DYNAMIC_BROKER_CONFIG", "-1 DYNAMIC_DEFAULT_BROKER_CONFIG", weekByDefault)
	if got := string(l.Properties().Values[property]); got != "5000" {
		t.Errorf("an earlier release reads %q", got)
	}
	store([]byte("7000"))
	p.expectSources(brokerResource, "1", retentionSetting, "7000 DYNAMIC_DEFAULT_BROKER_CONFIG", weekByDefault)
	store(nil)
	p.mustAlterBroker("", "log.retention.ms=5000")
	p.expectSources(brokerResource, "1", retentionSetting, "5000 DYNAMIC_DEFAULT_BROKER_CONFIG", weekByDefault)
}

// Kafka 3's tool reads a broker's settings and replaces them all, while that of Kafka 4 changes single settings.
func TestJavaBrokerConfigs(t *testing.T) {
	for version, class := range map[string]string{testenv.KafkaOldVersion: "kafka.admin.ConfigCommand", testenv.KafkaVersion: configCommand} {
		t.Run(version, func(t *testing.T) {
			jars := testenv.KafkaJarsOf(t, version)
			l, catalog := newLog(t)
			address := serve(t, l, catalog)
			tool := func(args string) string {
				t.Helper()
				command := strings.Fields(class + " --entity-type brokers --bootstrap-server " + address + " " + args)
				return strings.Join(run(t, nil, testenv.Java(t), testenv.JavaArgs(t, jars, command...)...), "\n")
			}
			p := dial(t, address)
			p.mustAlterBroker("", "log.retention.ms=-1")
			p.mustAlterBroker("1", "num.partitions=2", "log.retention.ms=5000")
			tool("--entity-name 1 --alter --add-config message.max.bytes=5000000 --delete-config log.retention.ms")
			own, defaults, _ := strings.Cut(tool("--describe"), "Default configs")
			if !strings.Contains(own, "DYNAMIC_BROKER_CONFIG:num.partitions=2") || !strings.Contains(own, "message.max.bytes=5000000") || strings.Contains(own, retentionSetting) {
				t.Errorf("the broker's own settings:\n%s", own)
			}
			if !strings.Contains(defaults, "log.retention.ms=-1") || strings.Contains(defaults, "num.partitions") {
				t.Errorf("the defaults:\n%s", defaults)
			}
		})
	}
}
