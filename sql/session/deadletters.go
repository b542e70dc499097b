package session

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/access"
)

// settleDeadLetters implements replay_dead_letters(name) and discard_dead_letters(name). Dead letters are the changes that a publication
// could not deliver to its webhook.
func (s *Session) settleDeadLetters(function, name string) (row.Value, error) {
	p := s.snapshot().Publication(name)
	switch {
	case p == nil:
		return row.Null, errs.SQL(codes.UndefinedObject, "publication %q does not exist", name)
	case !s.who().Owns(&p.Access):
		return row.Null, denied("must be owner of publication %s", name)
	}
	if err := s.checkNonTransactionalCall(function + "()"); err != nil {
		return row.Null, err
	}
	// Only a publication with a webhook has an Endpoint, and SettleDeadLetters refuses any other. A replay copies records from the dead letter
	// topic to the webhook's topic, so the role must be allowed to read the first and to write the second. A discard needs the same privileges.
	if p.Endpoint != "" {
		for right, option := range map[access.Operation]string{access.Read: "dead_letter_topic", access.Write: "topic"} {
			if err := s.db.Guard().May(s.who().Role.Name, right, p.Option(option)); err != nil {
				return row.Null, err
			}
		}
	}
	n, err := s.db.o.Publisher.SettleDeadLetters(s.statementContext(), p, function == "replay_dead_letters")
	return row.NewInt(n), err
}
