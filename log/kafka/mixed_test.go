package kafka

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// besideOlderMember is a leader whose cluster has one member of a lower level.
type besideOlderMember struct {
	log.Replicated
	log   Log
	level int
}

func dialBesideLevel(t *testing.T, level int) (*peer, Log) {
	l, catalog := newLog(t)
	return dial(t, serve(t, l, catalog, func(o *Options) {
		o.Cluster = &Cluster{Replicated: besideOlderMember{log: l, level: level}, Offline: func() map[uint64]time.Duration { return nil }, Stale: func() error { return nil }}
	})), l
}

func (c besideOlderMember) Members() []log.Member {
	return []log.Member{{ID: 1, Voter: true, Level: log.Level}, {ID: 2, Voter: true, Level: c.level}}
}

func (c besideOlderMember) Role() (log.Role, <-chan struct{}) {
	return log.Role{Leads: true, Leader: c.Members()[0], Log: c.log}, nil
}

// During a rolling upgrade an older member may lead next, so no topic gets a name or a setting which that member would refuse.
func TestTopicsSuitTheOldestMember(t *testing.T) {
	p, l := dialBesideLevel(t, 1)
	create := func(name string, configs ...kmsg.CreateTopicsRequestTopicConfig) *kerr.Error {
		want := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: 1, Configs: configs}
		a := p.ask(&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{want}}).(*kmsg.CreateTopicsResponse)
		return kerr.TypedErrorForCode(a.Topics[0].ErrorCode)
	}
	if err := create("__heartbeats"); err != kerr.InvalidTopicException {
		t.Errorf("a name that the older member reserves: %v", err)
	}
	if err := create("t", kmsg.CreateTopicsRequestTopicConfig{Name: "compression.zstd.level", Value: new("5")},
		kmsg.CreateTopicsRequestTopicConfig{Name: "retention.ms", Value: new("-1")}); err != kerr.InvalidConfig {
		t.Errorf("a setting that the older member lacks: %v", err)
	}
	p.askToCreate("t")
	if topic, _ := l.Topic("t"); len(topic.Config) != 1 || topic.Config["retention.ms"] != "-1" {
		t.Errorf("the topic was created automatically with %v", topic.Config)
	}
	for setting, want := range map[string]*kerr.Error{"remote.storage.enable=false": kerr.InvalidConfig, "local.retention.ms=5": kerr.InvalidConfig,
		"max.message.bytes=2000000000": kerr.InvalidConfig, "max.message.bytes=2000000": nil, "compression.type=zstd": nil, "compression.zstd.level": nil} {
		if err := p.alterSettings(topicResource, "t", setting); err != want {
			t.Errorf("%s: %v, want %v", setting, err, want)
		}
	}
}

// Kafka 3's tool writes back all that it has read, and a member of level 2 reports none of a broker's own settings.
func TestBrokerSettingsAreNotReplacedBesideAnOlderMember(t *testing.T) {
	for level, refused := range map[int]bool{log.LevelChecked: true, log.Level: false} {
		p, _ := dialBesideLevel(t, level)
		if err := p.alterSettings(kmsg.ConfigResourceTypeBroker, "1", "log.retention.ms=9999999999"); err != nil {
			t.Fatal(err)
		}
		for _, broker := range []string{"2", ""} {
			all := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: broker,
				Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "message.max.bytes", Value: new("2000000")}}}
			a := p.ask(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{all}}).(*kmsg.AlterConfigsResponse).Resources[0]
			if got := a.ErrorMessage != nil && strings.Contains(*a.ErrorMessage, "until all members are upgraded"); got != refused || !refused && a.ErrorCode != 0 {
				t.Errorf("level %d, broker %q: %v", level, broker, kerr.ErrorForCode(a.ErrorCode))
			}
		}
		if got := p.setting(kmsg.ConfigResourceTypeBroker, "1", "log.retention.ms"); strings.HasPrefix(got, "9999999999") != refused {
			t.Errorf("level %d: the retention is %s", level, got)
		}
	}
}
