package kafka

import (
	"bytes"
	"encoding/binary"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestErrorThatQuotesALongValueIsAnswered(t *testing.T) {
	l, catalog := newLog(t)
	q := kmsg.NewPtrCreateTopicsRequest()
	q.Version = 4
	q.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: 1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: strings.Repeat("x", math.MaxInt16), Value: new("1")}}}}
	got := dial(t, serve(t, l, catalog)).ask(q).(*kmsg.CreateTopicsResponse).Topics[0]
	if got.ErrorCode != kerr.InvalidConfig.Code || got.ErrorMessage == nil {
		t.Errorf("error %d with the message %v", got.ErrorCode, got.ErrorMessage)
	}
}

func TestStringThatKafkaRefusesClosesTheConnection(t *testing.T) {
	l, catalog := newLog(t)
	p := dial(t, serve(t, l, catalog))
	q := kmsg.NewPtrOffsetCommitRequest()
	q.Version, q.Group, q.Generation = 8, strings.Repeat("g", math.MaxInt16), -1
	p.ask(q)
	// A compact string begins with its length plus one.
	longest, longer := binary.AppendUvarint(nil, math.MaxInt16+1), append(binary.AppendUvarint(nil, math.MaxInt16+2), 'g')
	request := bytes.Replace(kmsg.NewRequestFormatter().AppendRequest(nil, q, 2), longest, longer, 1)
	binary.BigEndian.PutUint32(request, uint32(len(request)-4))
	p.raw(request)
	p.closed()
}
