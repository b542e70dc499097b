package bus_test

import (
	"context"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The server fails to close while a version is held.
func TestCanceledSubscribeHoldsNoVersion(t *testing.T) {
	s := nodetest.Start(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Bus.Subscribe(ctx); err == nil {
		t.Fatal("a subscription began in an ended context")
	}
	s.Stop(t)
}
