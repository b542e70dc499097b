package kafka

import (
	"testing"
	"time"
)

func TestLongResetDurationDoesNotOverflow(t *testing.T) {
	_, since, ok := parseReset("by_duration:P99999DT999999H")
	if !ok || since < 99999*24*time.Hour {
		t.Fatalf("%v, %t", since, ok)
	}
}
