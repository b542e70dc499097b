package parse

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/miracledb/miracledb/internal/errs"
)

// ListingHint says how to list what SHOW TABLES and its like list in other databases.
const ListingHint = `In psql, \d lists all relations and \dRp the publications. Or query information_schema.tables, miracledb_views and miracledb_publications.`

const (
	streamHint = "A stream is a table that only grows: CREATE TABLE name (...) WITH (append_only). It reads the topic of its name, or that of the option topic. " +
		"CREATE MATERIALIZED VIEW name AS SELECT ... derives one stream from others."
	sourceHint = streamHint + " The server is itself a Kafka broker, unless --brokers names another cluster. CREATE SUBSCRIPTION follows a PostgreSQL database."
	sinkHint   = "A publication writes changes to a topic: CREATE PUBLICATION name FOR TABLE ... WITH (topic = '...')."
	emitHint   = "To follow a query, subscribe to it at /v1/subscribe?snapshot=true&query=..., or create a materialized view of it and run COPY (SELECT * FROM changes('name')) TO STDOUT. " +
		"A view WITH (emit = 'on_window_close') has only final results."
	describeHint  = `In psql, \d+ name describes a relation. Or query information_schema.columns, and pg_get_viewdef('name') for the query of a view.`
	windowHint    = "A window is a function in FROM: SELECT window_end, count(*) FROM tumble(stream, time_column, '1 minute') GROUP BY 1. There are also hop, cumulate and session."
	keyHint       = "The key of a table is its PRIMARY KEY. In a stream, a column named _key gets the key of the record."
	nestingHint   = "An array is written as text[]. A nested record is a composite type (CREATE TYPE ... AS (...)) or jsonb, and a map is jsonb."
	withinHint    = "Bound a join of streams in its condition: ON a.id = b.id AND b.time BETWEEN a.time AND a.time + interval '1 hour'."
	watermarkHint = "A watermark is an option of a stream: CREATE TABLE name (...) WITH (append_only, event_time = 'time_column', watermark = '5 seconds')."
)

// dialectHints has the hints for phrases of other streaming databases. A phrase is two tokens, and a semicolon stands for the start of
// a statement.
var dialectHints = map[string]string{
	"create stream":     streamHint,
	"replace stream":    streamHint,
	"create source":     sourceHint,
	"replace source":    sourceHint,
	"append only":       streamHint,
	"create sink":       sinkHint,
	"replace sink":      sinkHint,
	"drop stream":       "A stream is dropped with DROP TABLE.",
	"drop source":       "A stream is dropped with DROP TABLE, and a subscription with DROP SUBSCRIPTION.",
	"drop sink":         "A publication is dropped with DROP PUBLICATION.",
	"; subscribe":       emitHint,
	"; describe":        describeHint,
	"show create":       describeHint,
	"show columns":      describeHint,
	"; list":            ListingHint,
	"show materialized": ListingHint,
	"window tumbling":   windowHint,
	"window hopping":    windowHint,
	"window session":    windowHint,
	"( tumble":          windowHint,
	"( hop":             windowHint,
	"watermark for":     watermarkHint,
	"( 'connector'":     streamHint + " " + sinkHint,
	"create connection": "The server is itself a Kafka broker, and needs no connection. CREATE SUBSCRIPTION follows a PostgreSQL database.",
	"for system_time": "JOIN lookup(table) reads a table as it is when each event arrives. For the row at an event's own time, " +
		"write JOIN LATERAL (SELECT ... WHERE ... AND time <= event.time ORDER BY time DESC LIMIT 1).",
	"metadata from": "A column of a stream gets a part of the record with an option: at timestamptz OPTIONS (metadata 'timestamp').",
	"not enforced":  "Constraints are always enforced: leave out NOT ENFORCED.",
	"varchar key":   keyHint,
	"string key":    keyHint,
	"int key":       keyHint,
	"bigint key":    keyHint,
	"; print":       "A topic can be queried like a table: SELECT * FROM topic.",
	"; tail":        emitHint,
	"( subscribe":   emitHint,
	"; desc":        describeHint,
	"within (":      withinHint,
	"array <":       nestingHint,
	"struct <":      nestingHint,
	"map <":         nestingHint,
	"as proctime":   "The nearest to a processing time is the record's timestamp: at timestamptz OPTIONS (metadata 'timestamp').",
}

// withDialectHint adds a hint to a syntax error that the syntax of another streaming database has caused, such as CREATE STREAM or EMIT.
func withDialectHint(sql string, err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.Position == 0 {
		return err
	}
	// The grammar takes many words for names, so it may fail within a phrase, or on either side of it.
	tokens := tokensAround(sql, e.Position)
	for i := range len(tokens) - 1 {
		if hint := dialectHints[tokens[i]+" "+tokens[i+1]]; hint != "" {
			return e.WithHint("%s", hint)
		}
		if tokens[i] == "within" && unicode.IsDigit(rune(tokens[i+1][0])) {
			return e.WithHint("%s", withinHint)
		}
	}
	if slices.Contains(tokens[1:3], "emit") && isNameStart(tokens[2][0]) {
		return e.WithHint("%s", emitHint)
	}
	return err
}

// tokensAround returns the two tokens before a position, the token there and the next two, in lower case. Semicolons stand in for those that
// the text lacks. position counts characters from 1.
func tokensAround(sql string, position int) []string {
	const after = 2
	z := scanner{s: sql}
	tokens := slices.Repeat([]string{";"}, 2*after+1)
	chars, counted := 0, 0 // The first counted bytes of sql are chars characters.
	for passed := 0; passed <= after; {
		t := z.next()
		chars += utf8.RuneCountInString(sql[counted:t.start])
		counted = t.start
		if chars+1 >= position || t.kind == end {
			passed++
		}
		tokens = append(tokens[1:], cmp.Or(sql[t.start:t.end], ";"))
	}
	for i := range tokens {
		tokens[i] = strings.ToLower(tokens[i])
	}
	return tokens
}
