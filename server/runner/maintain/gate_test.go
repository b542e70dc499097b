package maintain

import "testing"

// Computing a view has a step in its midst. A guest that lacks memory must not evict the view before or after that step either.
func TestViewIsNotEvictedWhileWorkedOn(t *testing.T) {
	r, v := newRelief(nil), &view{}
	mt := &maintainer{o: &options{relief: r}}
	mt.workOn(t.Context(), v, func() {
		r.begin(v)
		r.end(v)
		if len(r.mu.running) != 1 {
			t.Error("the view may be evicted after its step")
		}
	})
	if len(r.mu.running) != 0 {
		t.Error("the view can never be evicted")
	}
}
