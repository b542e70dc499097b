package access

import "regexp"

const (
	// gap matches white space and comments.
	gap = `(?:\s|/\*.*?\*/|--[^\n]*)*`
	// quoted matches a string in single quotes in any of SQL's forms, also when its last quote is missing.
	quoted = `\bE(?:` + gap + `'(?:[^'\\]|\\.)*'?)+|(?:U&)?'[^']*'?(?:` + gap + `'[^']*'?)*`
	// anyString takes all that follows a dollar quote, because a regular expression cannot find the matching tag.
	anyString = quoted + `|\$\w*\$.*`
)

// The first group of each pattern is the text before the secret. The statement may be mistyped.
var (
	rolePassword = regexp.MustCompile(`(?is)(\bpassword(?:\s|/\*.*?\*/|--[^\n]*)+)(?:` + quoted + `|\$\w*\$.*?\$\w*\$)`)
	// mistypedPassword matches a misspelled keyword, or a password in double quotes, in a statement about a role.
	mistypedPassword = regexp.MustCompile(`(?is)(\b(?:create|alter)\s+(?:role|user)\s+\S+\s(?:[^;']*?\s)?(?:pa?s+w\w*|pwd)\s+)(?:` + quoted + `|"[^"]*"?)`)
	// connection matches the first string of a statement about a subscription, or one behind CONNECTION.
	connection = regexp.MustCompile(`(?is)(\b(?:create|alter)` + gap + `subscription\b(?:"[^"]*"|/\*.*?\*/|--[^\n]*|[^;'])*?|\bconnection` + gap + `)(?:` + anyString + `)`)
	// connectionAsName matches a connection string in double quotes.
	connectionAsName = regexp.MustCompile(`(?is)(\bsubscription\b[^;']*?\bconnection` + gap + `)"[^"]*"?`)
	webhookOption    = regexp.MustCompile(`(?is)([(,]` + gap + `"?(?:webhook|secret|authori[sz]ation)\b"?` + gap + `=?` + gap + `)(?:` + anyString + `|(?:U&)?(?:"[^"]*"?)+|[^\s,)]+)`)
)

var publicationWord = regexp.MustCompile(`(?i)\bpublication\b`)

// Redact removes passwords, connection strings, and the addresses and secrets of webhooks from a statement.
func Redact(statement string) string {
	const hidden = "$1'…'"
	if publicationWord.MatchString(statement) {
		statement = webhookOption.ReplaceAllString(statement, hidden)
	}
	for _, secret := range []*regexp.Regexp{connectionAsName, connection, rolePassword, mistypedPassword} {
		statement = secret.ReplaceAllString(statement, hidden)
	}
	return statement
}
