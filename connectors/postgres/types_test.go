package postgres

import "testing"

func TestTranslateChangesCastsOnly(t *testing.T) {
	for _, c := range []struct{ source, expression, want string }{
		{"inet", `'a::inet'::inet || "b::inet" || c::inet6`, `'a::inet'::text || "b::inet" || c::inet6`},
		{`s."it's"`, `'x'::s."it's"`, `'x'::text`},
		{`s."a' || "`, `'::s."a' || "b"`, `'::s."a' || "b"`},
		{"", "1::bigint", "1::bigint"},
	} {
		if got := (localType{name: "text", source: c.source}).translate(c.expression); got != c.want {
			t.Errorf("%s becomes %s, want %s", c.expression, got, c.want)
		}
	}
}
