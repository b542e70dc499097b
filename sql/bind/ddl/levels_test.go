package ddl

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// The options without a level are those of the previous release.
func TestEveryOptionHasItsLevel(t *testing.T) {
	for _, c := range []struct {
		options  map[string]option
		levels   map[string]int
		released string
	}{
		{relationOptions, relationLevels, `append_only binary_encoding check_option date_order decimal_encoding delimiter emit envelope epoch_unit event_id event_time
			fillfactor format idle_timeout json_logical_types json_strings json_unions keep_topic key key_format max_future on_fault
			partitioner partitions retention row_security security_barrier security_invoker shard_key tags time_zone topic triggers
			watermark`},
		{publicationOptions, publicationLevels, `backoff batch_size commit_every compact copy_data dead_letter_topic decimals enabled format max_attempts namespace on_fault
			on_unsupported partition_by partitions publish publish_via_partition_root schemas secret take_over timeout tombstones topic
			types webhook`},
	} {
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(c.options)), func(name string) bool { return c.levels[name]+c.levels[name+"=true"] != 0 })
		if !slices.Equal(names, strings.Fields(c.released)) {
			t.Errorf("these options have no level: %s", names)
		}
	}
}
