package duck

import "testing"

func TestOnlyAnAtomIsRepeatedInAPlainRegex(t *testing.T) {
	for pattern, want := range map[string]bool{
		`a*`: true, `\^*`: true, `\\*`: true, `\\\^+`: true, `[*]+`: true, `(ab)?`: true, `\(?`: true,
		`*`: false, `^*`: false, `a|+`: false, `a*?`: false, `(?i)a`: false, `(*a)`: false,
		`\\^*`: false, `\\$+`: false, `\\*?`: false,
	} {
		if got := plainRegex(pattern); got != want {
			t.Errorf("plainRegex(%s) = %v", pattern, got)
		}
	}
}
