package access

import (
	"strings"
	"testing"
)

func TestRedactConnection(t *testing.T) {
	for _, connection := range []string{`'password=hush'`, `'password=''hush'''`, `E'password=\'hush\''`, `U&'password=hush'`, `$a$ $b$ password=hush$a$`,
		"'password='\n-- it's next\n'hush'", `/* it's here; */'password=hush'`, `'password=hush`, `"password=hush"`} {
		if got := Redact(`SELECT 'kept'; create subscription "it's" connection ` + connection + " publication p"); strings.Contains(got, "hush") || !strings.Contains(got, "'kept'") {
			t.Errorf("%s becomes %s", connection, got)
		}
	}
	if got := Redact("CREATE SUBSCRIPTON s CONNECTION 'password=hush' PUBLICATION p"); strings.Contains(got, "hush") {
		t.Errorf("a mistyped statement becomes %s", got)
	}
	if text := "ALTER SUBSCRIPTION s ENABLE; UPDATE subscription SET connection = 'x'"; Redact(text) != text {
		t.Errorf("another statement was changed: %s", Redact(text))
	}
}

func TestRedactWebhook(t *testing.T) {
	for _, option := range []string{`secret = 'hush'`, `"secret"='it''s hush'`, `SECRET /* a */ = E'\' hush'`, `secret = $x$ $$ hush $x$`, `secret = hush`,
		`secret = "a hush"`, "secret = 'a'\n'hush'", `secret 'hush'`, `secret = 'hush`, `secret = U&'a hush'`, `authorization = 'Bearer hush'`,
		`"authorization"='Basic hush'`, `webhook = 'https://example.com/hush', secret = 'hush'`} {
		if got := Redact("CREATE PUBLICATION p WITH (topic = 'kept', " + option + ")"); strings.Contains(got, "hush") || !strings.Contains(got, "'kept'") {
			t.Errorf("%s: %s", option, got)
		}
	}
	if text := "UPDATE t SET a = 1, secret = 'x'"; Redact(text) != text {
		t.Errorf("another statement was changed: %s", Redact(text))
	}
}

func TestRedactRolePassword(t *testing.T) {
	for _, password := range []string{`E'a\'hush'`, `U&'hush'`, `/* new */ 'hush'`, "'a'\n'hush'", `$a1$hush$a1$`, `'hush`} {
		if got := Redact("ALTER ROLE ann PASSWORD " + password); got == "" || strings.Contains(got, "hush") {
			t.Errorf("%s becomes %s", password, got)
		}
	}
}

func TestRedactMistypedPassword(t *testing.T) {
	for _, text := range []string{`ALTER ROLE w pasword 'hush'`, `create user w login passwd 'hush' valid until 'infinity'`, `ALTER USER w PASSWORD "hush"`} {
		if got := Redact(text); strings.Contains(got, "hush") {
			t.Errorf("%s becomes %s", text, got)
		}
	}
}
