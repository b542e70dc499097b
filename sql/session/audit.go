package session

import "strings"

// auditKinds maps the first word of a command tag to the kind of the audit event (access.Event). Other statements are not audited.
var auditKinds = map[string]string{"CREATE": "definition", "ALTER": "definition", "DROP": "definition", "COMMENT": "definition", "REASSIGN": "definition",
	"GRANT": "grant", "REVOKE": "grant"}

// audit writes an audit event if a statement is DDL, or changes a privilege or a setting of a role, a database or the server. A statement in a
// transaction block is reported when it runs, and not at the commit.
func (s *Session) audit(tag, text string) {
	if s.db.o.Audit == nil {
		return
	}
	word, _, _ := strings.Cut(tag, " ")
	kind := auditKinds[word]
	if kind == "" {
		return
	}
	if word == "ALTER" && altersSetting(text) {
		kind = "setting"
	}
	s.db.o.Audit(kind, s.who().Role.Name, s.remote, text)
}

// altersSetting reports whether an ALTER statement sets or resets a setting, as ALTER ROLE app SET search_path = app does.
func altersSetting(text string) bool {
	words := strings.Fields(strings.ToUpper(text))
	if len(words) <= 3 {
		return false
	}
	switch words[1] {
	case "ROLE", "USER", "DATABASE", "SYSTEM":
		normalized := strings.Join(words, " ")
		return strings.Contains(normalized, " SET ") || strings.Contains(normalized, " RESET ")
	}
	return false
}
