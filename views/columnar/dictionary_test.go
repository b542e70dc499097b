package columnar

import (
	"math/rand/v2"
	"testing"
)

// Values differ in their length or in single bytes, and their neighbours vary, so a key must have all bytes of its value and no others.
func TestDictionaryNumbersValuesAsAMapDoes(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, width := range []int{0, 1, 4, 8, 16} {
		var d dictionary
		var values valueList
		var numbers []int32
		d.reset(width)
		want := map[string]int32{}
		for range 3000 {
			values.reset(width)
			for range 1 + r.IntN(20) {
				value := make([]byte, width)
				if width == 0 {
					value = make([]byte, r.IntN(11))
				}
				for i := range value {
					value[i] = []byte{0, 0, 0, 7, 0xff}[r.IntN(5)]
				}
				values.add(value)
			}
			first := len(numbers)
			numbers = d.appendNumbers(numbers, values)
			for i := range values.len() {
				value := string(values.at(i))
				if _, known := want[value]; !known {
					want[value] = int32(len(want))
				}
				if got := numbers[first+i]; got != want[value] || string(d.values.at(int(got))) != value {
					t.Fatalf("width %d: %q has number %d, want %d", width, value, got, want[value])
				}
			}
		}
	}
}
