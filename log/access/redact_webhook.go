package access

import "regexp"

var (
	publicationWord = regexp.MustCompile(`(?i)\bpublication\b`)
	// webhookSecret matches the options "webhook" and "secret" with a value in any of SQL's forms, also where the "=" or the last quote is missing.
	webhookSecret = regexp.MustCompile(`(?is)([(,]` + blank + `"?(?:webhook|secret)\b"?` + blank + `=?` + blank + `)` +
		`(?:E(?:` + blank + `'(?:[^'\\]|\\.)*'?)+|(?:U&)?(?:` + blank + `'[^']*'?|"[^"]*"?)+|\$\w*\$.*|[^\s,)]+)`)
)

const blank = `(?:\s|/\*.*?\*/|--[^\n]*)*`

// redactWebhook takes the address and the signing secret of a webhook out of a statement about a publication.
func redactWebhook(statement string) string {
	if !publicationWord.MatchString(statement) {
		return statement
	}
	return webhookSecret.ReplaceAllString(statement, "$1'…'")
}
