package access

import (
	"strings"
	"testing"
)

func TestRedactConnection(t *testing.T) {
	for _, connection := range []string{`'password=hush'`, `'password=''hush'''`, `E'password=\'hush\''`, `U&'password=hush'`, `$a$ $b$ password=hush$a$`,
		"'password='\n-- it's next\n'hush'", `/* it's here; */'password=hush'`, `'password=hush`} {
		if got := Redact(`SELECT 'kept'; create subscription "it's" connection ` + connection + " publication p"); strings.Contains(got, "hush") || !strings.Contains(got, "'kept'") {
			t.Errorf("%s becomes %s", connection, got)
		}
	}
	if text := "ALTER SUBSCRIPTION s ENABLE; UPDATE subscription SET connection = 'x'"; Redact(text) != text {
		t.Errorf("another statement was changed: %s", Redact(text))
	}
}
