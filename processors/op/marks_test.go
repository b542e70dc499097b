package op

import (
	"math"
	"testing"
)

func TestMarksEndWithTheirPassWhenItsNumberWraps(t *testing.T) {
	var m marks
	m.extendTo(5)
	m.beginPass()
	m.mark(4)
	m.pass = math.MaxUint32 - 1
	for id := range uint32(3) {
		m.beginPass()
		if !m.mark(id) || m.mark(id) {
			t.Errorf("pass %d does not touch a new id exactly once", m.pass)
		}
		if !m.mark(4) {
			t.Error("a mark of an earlier pass still counts")
		}
	}
}
