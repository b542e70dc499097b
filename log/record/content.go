package record

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// Content is the JSON form of a record's key and value. Both survive a round trip, except for whitespace in a value that is itself JSON.
type Content struct {
	Key         *string         `json:"key" required:"false"`
	KeyBinary   []byte          `json:"key_base64,omitempty" doc:"the key, if it is not text" encoding:"base64"`
	Value       json.RawMessage `json:"value" required:"false" doc:"the value where it is JSON; else a string of its text, also where that is itself a JSON string or null; null: a tombstone"`
	ValueBinary []byte          `json:"value_base64,omitempty" doc:"the value, if it is not text" encoding:"base64"`
}

// NewContent returns the Content of a key and value, which it does not copy. nil is Kafka's null.
func NewContent(key, value []byte) (c Content) {
	if !utf8.Valid(key) {
		c.KeyBinary = key
	} else if key != nil {
		text := string(key)
		c.Key = &text
	}
	c.Value = json.RawMessage("null")
	switch {
	case value == nil:
	case !utf8.Valid(value):
		c.ValueBinary = value
	case json.Valid(value) && !bytes.ContainsAny(bytes.TrimLeft(value, " \t\r\n")[:1], `"n`):
		// A JSON string or null is excluded by its first byte, because Bytes would take it for plain text or for a tombstone.
		c.Value = value
	default:
		c.Value, _ = json.Marshal(string(value)) // a string always encodes
	}
	return c
}

// Bytes returns the key and value that NewContent was given.
func (c *Content) Bytes() (key, value []byte) {
	key = c.KeyBinary
	if c.Key != nil {
		key = []byte(*c.Key)
	}
	var text string
	switch {
	case c.ValueBinary != nil:
		return key, c.ValueBinary
	case len(c.Value) == 0 || string(c.Value) == "null":
		return key, nil
	case c.Value[0] != '{' && json.Unmarshal(c.Value, &text) == nil: // a failed attempt on each object would cost as much as its decoding
		return key, []byte(text)
	}
	return key, c.Value
}
