package access

import (
	"strings"
	"testing"
)

func TestRedactWebhook(t *testing.T) {
	for _, option := range []string{`secret = 'hush'`, `"secret"='it''s hush'`, `SECRET /* a */ = E'\' hush'`, `secret = $x$ $$ hush $x$`, `secret = hush`,
		`secret = "a hush"`, "secret = 'a'\n'hush'", `secret 'hush'`, `secret = 'hush`, `secret = U&'a hush'`, `webhook = 'https://example.com/hush', secret = 'hush'`} {
		if got := Redact("CREATE PUBLICATION p WITH (topic = 'kept', " + option + ")"); strings.Contains(got, "hush") || !strings.Contains(got, "'kept'") {
			t.Errorf("%s: %s", option, got)
		}
	}
	if text := "UPDATE t SET a = 1, secret = 'x'"; Redact(text) != text {
		t.Errorf("another statement was changed: %s", Redact(text))
	}
}
