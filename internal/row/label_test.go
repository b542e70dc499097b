package row

import "testing"

func TestStillSpelled(t *testing.T) {
	released := Label{Name: "b", Former: []string{"a"}}
	again, fresh := released.Renamed("c"), Label{Name: "a"}.Renamed("b")
	if !released.StillSpelled("a") || !again.StillSpelled("a") {
		t.Error("a name that an earlier release took away is free")
	}
	if again.StillSpelled("b") || fresh.StillSpelled("a") {
		t.Error("a name that this release took away is not free")
	}
}
