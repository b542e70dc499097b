package row

import (
	"strings"
	"testing"
)

func TestEveryByteAtEveryPlaceOfAWord(t *testing.T) {
	for c := range 256 {
		one := string([]byte{byte(c)})
		quoted := string(AppendJSONString(nil, one))
		for at := range 20 {
			before, after := strings.Repeat("a", at), strings.Repeat(" ", 19-at)
			text := before + one + after
			if got, want := string(AppendJSONString(nil, text)), `"`+before+quoted[1:len(quoted)-1]+after+`"`; got != want {
				t.Errorf("JSON is %q, want %q", got, want)
			}
			if got := plainASCII(text); got != (c > 0 && c < 0x80) {
				t.Errorf("plainASCII(%q) = %v", text, got)
			}
		}
	}
}
