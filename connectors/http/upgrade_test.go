package http

import "testing"

func TestOnlyTheLastOldMemberEndsAnUpgrade(t *testing.T) {
	for _, c := range []struct {
		levels []int
		ends   bool
	}{{[]int{2, 3, 3}, true}, {[]int{1, 2, 3}, true}, {[]int{2, 2, 3}, false}, {[]int{3, 2, 3}, false}, {[]int{3, 3, 3}, false}, {[]int{2}, false}} {
		var s ClusterStatus
		for i, level := range c.levels {
			s.Members = append(s.Members, ClusterMember{ID: uint64(i + 1), Level: level})
		}
		if _, ends := s.UpgradeEndsWithout(1); ends != c.ends {
			t.Errorf("without the first of %v: %v", c.levels, ends)
		}
	}
}
