package kafka

import (
	"reflect"
	"testing"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/share"
)

// What a record says of a place is read as it was, and one that is cut short is an error. (TestShareTools has Kafka read them.)
func TestPlaceRecords(t *testing.T) {
	of := shareKey{"a group", log.Partition{Topic: log.TopicID{1, 15: 2}, Index: 7}}
	state := share.State{Start: 5, Runs: []share.Run{{First: 5, Last: 6, Status: share.Available, Deliveries: 3}, {First: 7, Last: 1 << 40, Status: share.Acknowledged},
		{First: 1<<40 + 1, Last: 1<<40 + 1, Status: share.Available, Deliveries: 1}}}
	key, value := encodeShareKey(of), encodeShareSnapshot(state, 9)
	if got, ok := parseShareKey(key); !ok || got != of {
		t.Errorf("%+v, %v", got, ok)
	}
	if got, err := parseShareSnapshot(value); err != nil || !reflect.DeepEqual(got, state) {
		t.Errorf("%+v, %v", got, err)
	}
	s := shareCoordinator{}
	s.mu.partitions = map[string]map[log.Partition]*sharePartition{}
	for cut := range value {
		if err := s.load(record.Record{Key: key, Value: value[:cut]}); err == nil {
			t.Errorf("cut at %d it is %+v", cut, s.mu.partitions)
		}
	}
	for cut := range key {
		if _, ok := parseShareKey(key[:cut]); ok {
			t.Errorf("a key is read that was cut at %d", cut)
		}
	}
}
