package version

import (
	"regexp"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// A token is the text from which a client resumes reading: a Position, followed by optional suffixes, called marks. Two restores of one
// backup assign the same Positions to different appends, so the tokens of a restored database have a mark that names its timeline. As in
// PostgreSQL, a timeline is the history that begins with one restore; a log.Fork records that beginning.

// MarkSeparator begins each of the marks that may follow the Position in a token.
const MarkSeparator = "~"

const timelineMark = MarkSeparator + "in-"

// timelinePattern matches only the exact length of a timeline's name, because a token's signature, which is longer, may begin like the
// mark.
var timelinePattern = regexp.MustCompile(timelineMark + `(\w{12})(?:` + MarkSeparator + `|$)`)

// TimelineMark returns the mark for the tokens of a log that has gone through the restores in forks. It is "" if there were none.
func TimelineMark(forks []log.Fork) string {
	if len(forks) == 0 {
		return ""
	}
	return timelineMark + forks[len(forks)-1].Timeline
}

// CutTimeline returns a token without its TimelineMark, and the timeline, which is "" if there is no such mark.
func CutTimeline(token string) (rest, timeline string) {
	at := timelinePattern.FindStringSubmatchIndex(token)
	if at == nil {
		return token, ""
	}
	return token[:at[0]] + token[at[3]:], token[at[2]:at[3]]
}

// ParseToken reads a Position, which may have the marks of a token. Errors: Invalid.
func ParseToken(token string) (log.Position, error) {
	position, _, _ := strings.Cut(token, MarkSeparator)
	return delta.ParsePosition(position)
}

// CheckTimeline fails if the Position p of a client's token does not belong to the log's history: it comes from another restored copy, or a
// restore or the reset of a cluster has undone it. Errors: Invalid.
func CheckTimeline(l log.Log, token string, p log.Position) error {
	if p.IsZero() {
		return nil
	}
	_, timeline := CutTimeline(token)
	if timeline != "" && !slices.ContainsFunc(l.History().Forks, func(f log.Fork) bool { return f.Timeline == timeline }) {
		return errs.SQL(codes.InvalidParameterValue, "the token is of another restored copy of the database")
	}
	return RefuseUndone(l, p)
}
