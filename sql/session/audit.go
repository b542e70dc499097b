package session

import (
	"strings"

	"github.com/miracledb/miracledb/sql/parse"
)

// auditKinds maps the first word of a command tag to the kind of the audit event (access.Event). Other statements are not audited.
var auditKinds = map[string]string{"CREATE": "definition", "ALTER": "definition", "DROP": "definition", "COMMENT": "definition", "REASSIGN": "definition",
	"GRANT": "grant", "REVOKE": "grant"}

// audit writes an audit event if a statement is DDL, or changes a privilege or a setting of a role, a database or the server. A statement in a
// transaction block is reported when it runs, and not at the commit.
func (s *Session) audit(tag string, statement *parse.Statement) {
	if s.db.o.Audit == nil {
		return
	}
	word, _, _ := strings.Cut(tag, " ")
	kind := auditKinds[word]
	if kind == "" {
		return
	}
	if statement.AltersSetting() {
		kind = "setting"
	}
	s.db.o.Audit(kind, s.who().Role.Name, s.remote, statement.Text())
}
