package session

import "strings"

// auditKinds are the kinds of event (access.Event) by the first word of a command tag.
var auditKinds = map[string]string{"CREATE": "definition", "ALTER": "definition", "DROP": "definition", "COMMENT": "definition", "REASSIGN": "definition",
	"GRANT": "grant", "REVOKE": "grant"}

// audit reports a statement that has changed a definition, a privilege or a shared setting. A statement in a transaction block is reported
// when it runs, and not at the commit.
func (s *Session) audit(tag, text string) {
	if s.db.o.Audit == nil {
		return
	}
	word, _, _ := strings.Cut(tag, " ")
	kind := auditKinds[word]
	if kind == "" {
		return
	}
	if fields := strings.Fields(strings.ToUpper(text)); word == "ALTER" && len(fields) > 3 && (fields[1] == "ROLE" || fields[1] == "USER" || fields[1] == "DATABASE" || fields[1] == "SYSTEM") &&
		(strings.Contains(strings.Join(fields, " "), " SET ") || strings.Contains(strings.Join(fields, " "), " RESET ")) {
		kind = "setting"
	}
	s.db.o.Audit(kind, s.who().Role.Name, s.remote, text)
}
