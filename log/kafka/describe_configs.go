package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// describeConfigs returns the settings of topics, of groups, and of this node.
func (s *Server) describeConfigs(_ context.Context, r *request, q *kmsg.DescribeConfigsRequest) answer {
	a := kmsg.NewPtrDescribeConfigsResponse()
	type resource struct {
		kind kmsg.ConfigResourceType
		name string
	}
	q.Resources = unique(q.Resources, func(r kmsg.DescribeConfigsRequestResource) resource { return resource{r.ResourceType, r.ResourceName} })
	for i := range q.Resources {
		want := &q.Resources[i]
		res := kmsg.NewDescribeConfigsResponseResource()
		res.ResourceType, res.ResourceName = want.ResourceType, want.ResourceName
		configs, err := s.resourceConfigs(r, want)
		if err != nil {
			res.ErrorCode, res.ErrorMessage = errorCode(err), message(err)
		}
		for _, c := range configs {
			if len(want.ConfigNames) > 0 && !slices.Contains(want.ConfigNames, c.Name) {
				continue
			}
			if !q.IncludeSynonyms {
				c.ConfigSynonyms = nil
			}
			res.Configs = append(res.Configs, c)
		}
		a.Resources = append(a.Resources, res)
	}
	return answer{response: a}
}

type (
	describedConfig = kmsg.DescribeConfigsResponseResourceConfig
	// synonym is the value that a setting has in one source, under the name that it has there (KIP-226).
	synonym = kmsg.DescribeConfigsResponseResourceConfigConfigSynonym
)

func newSynonym(name, value string, source kmsg.ConfigSource) synonym {
	return synonym{Name: name, Value: &value, Source: source}
}

// describeConfig describes a setting by its sources, of which the first is in force.
func describeConfig(name string, kind kmsg.ConfigType, readOnly bool, sources []synonym) describedConfig {
	c := kmsg.NewDescribeConfigsResponseResourceConfig()
	c.Name, c.ConfigType, c.ReadOnly = name, kind, readOnly
	c.Value, c.Source, c.ConfigSynonyms = sources[0].Value, sources[0].Source, sources
	c.IsDefault = c.Source == kmsg.ConfigSourceDefaultConfig
	return c
}

func (s *Server) resourceConfigs(r *request, want *kmsg.DescribeConfigsRequestResource) ([]describedConfig, error) {
	switch want.ResourceType {
	case kmsg.ConfigResourceTypeTopic:
		topic, err := s.findTopic(r, want.ResourceName)
		if err != nil {
			return nil, err
		}
		return s.describeTopicConfigs(&topic), nil
	case kmsg.ConfigResourceTypeBroker:
		if !s.mayCluster(r) {
			return nil, kerr.ClusterAuthorizationFailed
		}
		return s.describeBrokerConfigs(want.ResourceName)
	case kmsg.ConfigResourceTypeBrokerLogger:
		if !s.mayCluster(r) {
			return nil, kerr.ClusterAuthorizationFailed
		}
		return nil, nil // the server has one log, and no loggers with levels of their own
	case kmsg.ConfigResourceTypeGroupConfig:
		if !s.mayGroup(r, want.ResourceName) {
			return nil, kerr.GroupAuthorizationFailed
		}
		return s.describeGroupConfigs(want.ResourceName), nil
	}
	return nil, &codedError{kerr.InvalidRequest, fmt.Sprintf("resources of type %v have no settings here", want.ResourceType)}
}

// describeBrokerConfigs describes all settings of this node or, if node is "", the defaults that are set.
func (s *Server) describeBrokerConfigs(node string) (all []describedConfig, _ error) {
	if node != "" && node != strconv.Itoa(int(s.options.NodeID)) {
		return nil, &codedError{kerr.InvalidRequest, fmt.Sprintf("this is node %d, not node %s", s.options.NodeID, node)}
	}
	levels := readBrokerLevels(s.log.Properties())
	for _, def := range brokerSettings {
		sources := s.brokerSources(levels, def)
		if node == "" {
			sources = slices.DeleteFunc(sources, func(v synonym) bool { return v.Source != kmsg.ConfigSourceDynamicDefaultBrokerConfig })
		}
		if len(sources) > 0 {
			all = append(all, describeConfig(def.name, def.kind, def.fixed != nil, sources))
		}
	}
	return all, nil
}

func (s *Server) describeGroupConfigs(group string) (all []describedConfig) {
	values := s.log.Properties().Values
	for _, def := range groupConfigs {
		var sources []synonym
		if value, set := values[groupProperty(group, def.name)]; set {
			sources = append(sources, newSynonym(def.name, string(value), kmsg.ConfigSourceGroupConfig))
		}
		if def.node != "" || sources == nil {
			sources = append(sources, newSynonym(cmp.Or(def.node, def.name), def.value, kmsg.ConfigSourceDefaultConfig))
		}
		all = append(all, describeConfig(def.name, def.kind, false, sources))
	}
	return all
}

func (s *Server) describeTopicConfigs(t *log.Topic) (all []describedConfig) {
	levels := readBrokerLevels(s.log.Properties())
	for _, name := range log.ConfigNames() {
		def, _ := log.Config(name)
		all = append(all, describeConfig(name, configTypes[def.Kind], t.Internal, s.topicSources(levels, t, name)))
	}
	return all
}

// topicSources returns the value of a topic's setting in each source that sets it, the effective value first.
func (s *Server) topicSources(levels brokerLevels, t *log.Topic, name string) (all []synonym) {
	def, _ := log.Config(name)
	_, own := t.Config[name]
	_, inherits := t.Defaults[name]
	switch {
	case own:
		all = append(all, newSynonym(name, t.Setting(name), kmsg.ConfigSourceDynamicTopicConfig))
	case (name == "retention.ms" || name == "retention.bytes") && s.log.Keeps(t.ID): // No default retention applies to this topic.
		return []synonym{newSynonym(name, "-1", kmsg.ConfigSourceDefaultConfig)}
	}
	if inherits {
		return append(all, s.brokerSources(levels, findBrokerSetting(def.Node))...)
	}
	if def.Node != "" || !own {
		all = append(all, newSynonym(cmp.Or(def.Node, name), def.Default, kmsg.ConfigSourceDefaultConfig))
	}
	return all
}

var configTypes = map[log.ConfigKind]kmsg.ConfigType{log.ConfigBoolean: kmsg.ConfigTypeBoolean, log.ConfigString: kmsg.ConfigTypeString,
	log.ConfigInt: kmsg.ConfigTypeInt, log.ConfigLong: kmsg.ConfigTypeLong, log.ConfigDouble: kmsg.ConfigTypeDouble, log.ConfigList: kmsg.ConfigTypeList}
