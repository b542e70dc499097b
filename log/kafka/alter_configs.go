package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// alterConfigs replaces all settings of topics, or of the brokers.
func (s *Server) alterConfigs(ctx context.Context, r *request, q *kmsg.AlterConfigsRequest) answer {
	a := kmsg.NewPtrAlterConfigsResponse()
	for i := range q.Resources {
		want := &q.Resources[i]
		res := kmsg.NewAlterConfigsResponseResource()
		res.ResourceType, res.ResourceName = want.ResourceType, want.ResourceName
		err := s.alterResource(ctx, r, want.ResourceType, want.ResourceName, q.ValidateOnly, func(config map[string]string) error {
			clear(config)
			for _, c := range want.Configs {
				if c.Value == nil {
					return &codedError{kerr.InvalidConfig, "no value for config " + c.Name}
				}
				config[c.Name] = *c.Value
			}
			return nil
		})
		res.ErrorCode, res.ErrorMessage = errorCode(err), message(err)
		a.Resources = append(a.Resources, res)
	}
	return answer{response: a}
}

// incrementalAlterConfigs changes single settings of topics, groups and the brokers (KIP-339).
func (s *Server) incrementalAlterConfigs(ctx context.Context, r *request, q *kmsg.IncrementalAlterConfigsRequest) answer {
	a := kmsg.NewPtrIncrementalAlterConfigsResponse()
	for i := range q.Resources {
		want := &q.Resources[i]
		res := kmsg.NewIncrementalAlterConfigsResponseResource()
		res.ResourceType, res.ResourceName = want.ResourceType, want.ResourceName
		var err error
		if want.ResourceType == kmsg.ConfigResourceTypeGroupConfig {
			err = s.alterGroupConfig(ctx, r, want, q.ValidateOnly)
		} else {
			err = s.alterResource(ctx, r, want.ResourceType, want.ResourceName, q.ValidateOnly, func(config map[string]string) error {
				return alterEach(config, want.Configs, want.ResourceType == kmsg.ConfigResourceTypeTopic)
			})
		}
		res.ErrorCode, res.ErrorMessage = errorCode(err), message(err)
		a.Resources = append(a.Resources, res)
	}
	return answer{response: a}
}

// alterEach applies changes to the settings of a topic or of the brokers. Deleting an unknown setting is not an error, because MirrorMaker
// deletes every setting that has its default on the source cluster, whether this server knows it or not.
func alterEach(config map[string]string, changes []kmsg.IncrementalAlterConfigsRequestResourceConfig, ofTopic bool) error {
	seen := map[string]bool{}
	for _, c := range changes {
		if seen[c.Name] {
			return &codedError{kerr.InvalidRequest, "config " + c.Name + " is changed twice"}
		}
		seen[c.Name] = true
		def, _ := log.Config(c.Name)
		switch {
		case c.Op == kmsg.IncrementalAlterConfigOpDelete:
			delete(config, c.Name)
			continue
		case c.Value == nil:
			return &codedError{kerr.InvalidConfig, "no value for config " + c.Name}
		case c.Op == kmsg.IncrementalAlterConfigOpSet:
			config[c.Name] = *c.Value
			continue
		case def.Kind != log.ConfigList || !ofTopic:
			return &codedError{kerr.InvalidConfig, "config " + c.Name + " is not a list: it can be set, not appended to"}
		}
		// The operation appends to a list or subtracts from it. A list that is not set starts as its default.
		topic := log.Topic{Config: config}
		list := strings.FieldsFunc(topic.Setting(c.Name), func(r rune) bool { return r == ',' || r == ' ' })
		for one := range strings.SplitSeq(*c.Value, ",") {
			list = slices.DeleteFunc(list, func(have string) bool { return have == one })
			if c.Op == kmsg.IncrementalAlterConfigOpAppend {
				list = append(list, one)
			}
		}
		config[c.Name] = strings.Join(list, ",")
	}
	return nil
}

// alterResource lets change edit the current settings of a topic or of the brokers, and stores the result unless validateOnly is set.
func (s *Server) alterResource(ctx context.Context, r *request, kind kmsg.ConfigResourceType, name string, validateOnly bool, change func(map[string]string) error) error {
	switch {
	case kind == kmsg.ConfigResourceTypeTopic:
	case !s.mayCluster(r):
		return kerr.ClusterAuthorizationFailed
	case kind == kmsg.ConfigResourceTypeBroker:
		return s.alterBrokerSettings(ctx, name, validateOnly, change)
	default:
		return &codedError{kerr.InvalidRequest, fmt.Sprintf("only the settings of topics, brokers and individual groups can be changed, not those of a %v", kind)}
	}
	topic, err := s.findTopic(r, name)
	if err != nil {
		return err
	}
	if topic.Internal {
		return &codedError{kerr.InvalidTopicException, "topic " + topic.Name + " is internal"}
	}
	alter := func(t *log.Topic) error {
		if t.Config = maps.Clone(t.Config); t.Config == nil {
			t.Config = map[string]string{}
		}
		if err := change(t.Config); err != nil {
			return err
		}
		return log.CheckConfig(t.Config)
	}
	if validateOnly {
		return alter(&topic)
	}
	return s.options.Catalog.AlterTopic(ctx, topic, alter)
}
