package workers

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
)

func TestJobsWaitOnlyForTheirKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, gate := NewQueue[rune](10), make(chan struct{})
		var ran []string
		add := func(keys string, size int64, run func() error) {
			q.Add([]rune(keys), size, true, run, func(error) { ran = append(ran, keys) })
			synctest.Wait()
		}
		succeed := func() error { return nil }
		add("a", 10, func() error {
			<-gate
			return nil
		})
		add("ab", 5, succeed)
		add("b", 5, succeed)
		add("c", 10, succeed) // The queue is full, but this job need not wait.
		if !slices.Equal(ran, []string{"c"}) || q.Waiting() != 10 || q.Last('c') != nil || q.Last('b').HasBegun() {
			t.Errorf("%v have run, and %d wait", ran, q.Waiting())
		}
		close(gate)
		if err := WaitAll(t.Context(), q.All()); err != nil || !slices.Equal(ran, []string{"c", "a", "ab", "b"}) {
			t.Errorf("%v have run: %v", ran, err)
		}
		add("a", 1, func() error { return errors.ErrUnsupported })
		add("a", 1, succeed)
		if err := WaitAll(t.Context(), q.All()); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("the job after a failure ends with %v", err)
		}
	})
}
