package clock

import (
	"slices"
	"testing"
	"time"
)

func TestBackoff(t *testing.T) {
	b := Backoff{First: 2, Longest: 7}
	got := []time.Duration{b.Last(), b.Next(), b.Next(), b.Next(), b.Next()}
	b.Reset()
	if got = append(got, b.Next()); !slices.Equal(got, []time.Duration{0, 2, 4, 7, 7, 2}) {
		t.Errorf("the pauses are %d", got)
	}
}
