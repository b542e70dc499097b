package shards_test

import (
	"flag"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "3") // the tests mostly wait for timeouts, and each one at a time needs a broker
	nodetest.Main(m)
}
