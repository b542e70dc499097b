package feed

import "github.com/miracledb/miracledb/internal/row"

// Frame is one message to a subscriber, as JSON text.
type Frame struct {
	Type string // snapshot, change, progress, commit, must_resnapshot, error
	// ID names the subscription on a connection that has several.
	ID string
	Op string // insert, update, delete
	// Before and After are rows as JSON objects; int8 and numeric are strings.
	Before, After []byte
	// Key identifies the row in the result: JSON.
	Key []byte
	// Sort compares with that of other rows as the query's ORDER BY does. It has only hexadecimal digits.
	Sort string
	// End is set on the last frame of a "snapshot" or a "transaction".
	End string
	// CaughtUp is set on the frame after which a subscriber that has given a token has all that was committed before it subscribed.
	CaughtUp bool
	// Code is an error's SQLSTATE.
	Code     string
	Token    string
	Message  string
	Hint     string
	Relation string
	// Columns describe a query's rows, in its first frame: JSON.
	Columns []byte
}

// appendTo appends the frame's JSON to a batch. Only the fields that come from rows can be long.
func (f *Frame) appendTo(b *Batch) {
	name := func(name string) { b.texts = append(append(append(b.texts, `,"`...), name...), `":`...) }
	text := func(field, text string) {
		if text != "" {
			name(field)
			b.texts = row.AppendJSONString(b.texts, text)
		}
	}
	json := func(field string, json []byte) {
		if json != nil {
			name(field)
			b.put(json)
		}
	}
	b.texts = append(append(append(b.texts, `{"type":"`...), f.Type...), '"')
	text("id", f.ID)
	text("relation", f.Relation)
	text("op", f.Op)
	text("code", f.Code)
	if f.Sort != "" {
		b.texts = append(b.texts, `,"sort":"`...)
		b.put(View(f.Sort))
		b.texts = append(b.texts, '"')
	}
	json("columns", f.Columns)
	json("key", f.Key)
	json("before", f.Before)
	json("after", f.After)
	text("message", f.Message)
	text("hint", f.Hint)
	text("end", f.End)
	if f.CaughtUp {
		b.texts = append(b.texts, `,"caught_up":true`...)
	}
	text("token", f.Token)
	b.texts = append(b.texts, '}')
}
