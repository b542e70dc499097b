package postgres

import (
	"strings"
	"testing"
)

// No message makes decode panic or take more memory than its own length warrants, and a change that is cut short is an error.
func FuzzDecode(f *testing.F) {
	const update = "U\x00\x00\x40\x00K\x00\x02t\x00\x00\x00\x017nN\x00\x02t\x00\x00\x00\x018u"
	for i := range len(update) + 1 {
		if err := new(message).decode(update[:i]); (err == nil) != (i == len(update)) {
			f.Errorf("%d of %d bytes: %v", i, len(update), err)
		}
	}
	for _, seed := range []string{update, "T\xff\xff\xff\xff\x00", "R\x00\x00\x40\x00public\x00t\x00d\xff\xff\x01id", "I\x00\x00\x40\x00N\x00\x01t\xff\xff\xff\xff", "c"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data string) {
		var m message
		_ = m.decode(data)
		if n := len(m.old) + len(m.new) + len(m.columns) + len(m.truncated); n > len(data) {
			t.Errorf("%d items from %d bytes", n, len(data))
		}
	})
}

func TestWithoutPasswords(t *testing.T) {
	for text, want := range map[string]string{
		"postgres://u:se%40cret@127.0.0.1:1/db?sslmode=disable":        "postgres://u@127.0.0.1:1/db?sslmode=disable",
		"postgresql://u:se@cret@127.0.0.1/db":                          "postgresql://u@127.0.0.1/db",
		"postgres://127.0.0.1/db?pass%77ord=se@cret&sslpassword=x":     "postgres://127.0.0.1/db",
		`host=127.0.0.1 password = 'se\' cret=x' dbname='my db'`:       "host=127.0.0.1 dbname='my db'",
		`password=se\ cret=x host=127.0.0.1 sslpassword=secret user=u`: "host=127.0.0.1 user=u",
	} {
		if got := withoutPasswords(text); got != want {
			t.Errorf("%s becomes %s, want %s", text, got, want)
		}
	}
	if _, err := parseConnection("postgres://u:secret/x@127.0.0.1/db"); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("a password that is not percent-encoded gives %v", err)
	}
}
