package pgwire

import (
	"regexp"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

// This file parses the commands of a replication connection (PostgreSQL 55.4), which are no SQL.

// commandToken matches a quoted name, a string, a word or an LSN, or any other character.
var commandToken = regexp.MustCompile(`"(?:[^"]|"")*"|'(?:[^']|'')*'|[\pL\pN_$/]+|\S`)

// replicationCommand matches a text that begins with the name of a command.
var replicationCommand = regexp.MustCompile(`^\s*(IDENTIFY_SYSTEM|(CREATE|DROP|READ|ALTER)_REPLICATION_SLOT|START_REPLICATION|TIMELINE_HISTORY|BASE_BACKUP)\b`)

// maxCommand bounds the text of a command. It is enough for a thousand publications.
const maxCommand = 128 << 10

// tokens are the unread parts of a command. After the first syntax error, err is set and none is left.
type tokens struct {
	rest []string
	err  error
}

func scanCommand(text string) *tokens {
	if len(text) > maxCommand {
		return &tokens{err: errs.SQL(codes.ProgramLimitExceeded, "a replication command may have at most %d bytes", maxCommand)}
	}
	return &tokens{rest: commandToken.FindAllString(strings.TrimSuffix(strings.TrimSpace(text), ";"), -1)}
}

func (t *tokens) fail() {
	if t.err == nil && len(t.rest) == 0 {
		t.err = errs.SQL(codes.Syntax, "syntax error at end of input")
	} else if t.err == nil {
		t.err = errs.SQL(codes.Syntax, "syntax error at or near %.100q", t.rest[0])
	}
	t.rest = nil
}

// accept reads a keyword or a punctuation mark if it comes next.
func (t *tokens) accept(word string) bool {
	isNext := len(t.rest) > 0 && strings.EqualFold(t.rest[0], word)
	if isNext {
		t.rest = t.rest[1:]
	}
	return isNext
}

func (t *tokens) expect(word string) {
	if !t.accept(word) {
		t.fail()
	}
}

// value reads a name, a string or a number.
func (t *tokens) value() string {
	if len(t.rest) == 0 || len(t.rest[0]) == 1 && strings.ContainsAny(t.rest[0], `"'(),;`) {
		t.fail()
		return ""
	}
	token := t.rest[0]
	t.rest = t.rest[1:]
	if quote := token[:1]; quote == `"` || quote == "'" {
		return strings.ReplaceAll(token[1:len(token)-1], quote+quote, quote)
	}
	return strings.ToLower(token)
}

// options reads a list in parentheses, if there is one. An option without a value is "true".
func (t *tokens) options() map[string]string {
	options := map[string]string{}
	if !t.accept("(") {
		return options
	}
	for more := true; more; more = t.accept(",") {
		name := t.value()
		options[name] = "true"
		if len(t.rest) > 0 && t.rest[0] != "," && t.rest[0] != ")" {
			options[name] = t.value()
		}
	}
	t.expect(")")
	return options
}

// end returns the command's syntax error, if it has one.
func (t *tokens) end() error {
	if len(t.rest) > 0 {
		t.fail()
	}
	return t.err
}

var errPhysical = errs.SQL(codes.FeatureNotSupported, "physical replication is not supported").WithHint("Subscribe to a publication, with replication=database.")

func parseBoolean(text string) (bool, error) {
	v, err := row.Format{}.ParseText(row.T(row.Bool), text)
	return err == nil && v.Bool(), err
}

// parseCreateSlot parses the rest of a CREATE_REPLICATION_SLOT, with its options in parentheses or as keywords.
func parseCreateSlot(t *tokens) (o sql.SlotOptions, err error) {
	o.Name, o.Snapshot = t.value(), sql.ExportSnapshot
	o.Temporary = t.accept("TEMPORARY")
	if t.accept("PHYSICAL") {
		return o, errPhysical
	}
	t.expect("LOGICAL")
	o.Plugin = t.value()
	options := t.options()
	for len(t.rest) > 0 {
		switch {
		case t.accept("EXPORT_SNAPSHOT"):
			o.Snapshot = sql.ExportSnapshot
		case t.accept("NOEXPORT_SNAPSHOT"):
			o.Snapshot = sql.NoSnapshot
		case t.accept("USE_SNAPSHOT"):
			o.Snapshot = sql.UseSnapshot
		case t.accept("TWO_PHASE"):
			o.TwoPhase = true
		default:
			t.fail()
		}
	}
	for name, value := range options {
		switch action := sql.SnapshotAction(value); {
		case name == "snapshot" && slices.Contains([]sql.SnapshotAction{sql.NoSnapshot, sql.ExportSnapshot, sql.UseSnapshot}, action):
			o.Snapshot = action
		case name == "two_phase":
			o.TwoPhase, err = parseBoolean(value)
		case name == "failover": // Every slot is in the replicated log.
			_, err = parseBoolean(value)
		default:
			err = errs.SQL(codes.InvalidParameterValue, "invalid option of CREATE_REPLICATION_SLOT: %.100s %.100q", name, value)
		}
		if err != nil {
			return o, err
		}
	}
	return o, t.end()
}

// parseStart parses the rest of a START_REPLICATION.
func parseStart(t *tokens) (r sql.ReplicationRequest, err error) {
	if t.accept("SLOT") {
		r.Slot = t.value()
	}
	if !t.accept("LOGICAL") {
		return r, errPhysical
	}
	start, options := t.value(), t.options()
	if err := t.end(); err != nil {
		return r, err
	}
	at, err := row.Format{}.ParseText(row.T(row.LSN), start)
	if err != nil {
		return r, err
	}
	r.Start = sql.LSN(at.LSN())
	for _, name := range []string{"proto_version", "publication_names"} {
		if options[name] == "" {
			return r, errs.SQL(codes.InvalidParameterValue, "option %q missing", name)
		}
	}
	for name, value := range options {
		if err := setOutputOption(&r, name, value); err != nil {
			return r, err
		}
	}
	return r, nil
}

// setOutputOption applies an option of pgoutput. Its protocol versions differ only in messages that are never sent.
func setOutputOption(r *sql.ReplicationRequest, name, value string) (err error) {
	switch {
	case name == "publication_names":
		names := scanCommand(value)
		for more := true; more; more = names.accept(",") {
			r.Publications = append(r.Publications, names.value())
		}
		if names.end() != nil {
			return errs.SQL(codes.InvalidName, "invalid publication_names syntax")
		}
	case name == "binary":
		r.Binary, err = parseBoolean(value)
	case name == "messages", name == "two_phase", name == "streaming" && value != "parallel":
		_, err = parseBoolean(value)
	case name == "streaming", name == "origin" && value == "any", name == "proto_version" && slices.Contains([]string{"1", "2", "3", "4"}, value):
	default:
		return errs.SQL(codes.FeatureNotSupported, "the option %.100s %.100q of pgoutput is not supported", name, value)
	}
	return err
}
