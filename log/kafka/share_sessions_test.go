package kafka

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/log"
)

// A share session has what requests add and do not forget, in turns; it goes with its connection, and there are only so many.
func TestShareSessions(t *testing.T) {
	partitions := func(n ...int32) (out []log.Partition) {
		for _, i := range n {
			out = append(out, log.Partition{Index: i})
		}
		return out
	}
	var s shareSessions
	who, c := shareMemberID{"g", "m"}, &conn{}
	for _, step := range []struct {
		epoch       int32
		add, forget []log.Partition
		want        string
	}{
		{1, nil, nil, "[] [] " + kerr.ShareSessionNotFound.Message},
		{0, partitions(0, 1, 1, 2), nil, "[1 2 0] [] "},
		{1, nil, nil, "[2 0 1] [] "},
		{1, nil, nil, "[] [] " + kerr.InvalidShareSessionEpoch.Message},
		{2, partitions(3, 4), partitions(1, 4, 7), "[0 2 3] [] "},
		{0, partitions(5), nil, "[5] [0 2 3] "},
		{-1, nil, nil, "[] [5] "},
		{-1, nil, nil, "[] [] " + kerr.ShareSessionNotFound.Message},
	} {
		numbers := func(list []log.Partition) (out []int32) {
			for _, p := range list {
				out = append(out, p.Index)
			}
			return out
		}
		got, ended, err := s.begin(who, c, step.epoch, step.add, step.forget)
		var code *kerr.Error
		if errors.As(err, &code); code == nil {
			code = &kerr.Error{}
		}
		if text := fmt.Sprint(numbers(got), numbers(ended), " ", code.Message); text != step.want {
			t.Errorf("epoch %d: %s, want %s", step.epoch, text, step.want)
		}
	}
	for i := range maxShareSessions + 1 {
		_, _, err := s.begin(shareMemberID{"g", fmt.Sprint(i)}, c, 0, partitions(1), nil)
		if (i == maxShareSessions) != errors.Is(err, kerr.ShareSessionLimitReached) {
			t.Fatalf("session %d: %v", i, err)
		}
	}
	if gone := s.removeConn(c); len(gone) != maxShareSessions || s.mu.partitions != 0 {
		t.Errorf("%d sessions go with their connection, and %d partitions are left", len(gone), s.mu.partitions)
	}
}
