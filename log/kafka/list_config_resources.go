package kafka

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/log"
)

// listConfigResources lists the topics, brokers and groups that have settings (KIP-1142). Version 0 asks for the subscriptions to client
// metrics, of which there are none.
func (s *Server) listConfigResources(_ context.Context, r *request, q *kmsg.ListConfigResourcesRequest) answer {
	a := kmsg.NewPtrListConfigResourcesResponse()
	if !s.mayCluster(r) {
		a.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return answer{response: a}
	}
	kinds := slices.Compact(slices.Sorted(slices.Values(q.ResourceTypes)))
	if len(kinds) == 0 && r.version > 0 {
		kinds = []int8{int8(kmsg.ConfigResourceTypeTopic), int8(kmsg.ConfigResourceTypeBroker), int8(kmsg.ConfigResourceTypeBrokerLogger), int8(kmsg.ConfigResourceTypeGroupConfig)}
	}
	for _, kind := range kinds {
		names := map[string]bool{}
		switch kmsg.ConfigResourceType(kind) {
		case kmsg.ConfigResourceTypeTopic:
			for _, t := range slices.DeleteFunc(s.log.Topics(), func(t log.Topic) bool { return !s.mayTopic(r, t.Name) }) {
				names[t.Name] = true
			}
		case kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger:
			for _, e := range s.layout(r.conn).brokers {
				names[strconv.Itoa(int(e.id))] = true
			}
		case kmsg.ConfigResourceTypeGroupConfig:
			for property := range s.log.Properties().Values {
				for _, def := range groupConfigs {
					if name, ok := strings.CutPrefix(property, groupProperty("", def.name)); ok {
						names[name] = true
					}
				}
			}
		case kmsg.ConfigResourceTypeClientMetrics:
		default:
			a.ErrorCode, a.ConfigResources = kerr.UnsupportedVersion.Code, nil
			return answer{response: a}
		}
		for _, name := range slices.Sorted(maps.Keys(names)) {
			a.ConfigResources = append(a.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: kind})
		}
	}
	return answer{response: a}
}
