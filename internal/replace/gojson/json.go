// Package json replaces github.com/goccy/go-json with encoding/json, to shorten the build. Only Arrow imports that module, to convert
// arrays to and from JSON, which MiracleDB does not do.
package json

import "encoding/json"

// The types that Arrow uses.
type (
	Decoder            = json.Decoder
	Delim              = json.Delim
	Encoder            = json.Encoder
	Marshaler          = json.Marshaler
	Number             = json.Number
	RawMessage         = json.RawMessage
	UnmarshalTypeError = json.UnmarshalTypeError
	Unmarshaler        = json.Unmarshaler
)

// The functions that Arrow uses.
var (
	Marshal    = json.Marshal
	NewDecoder = json.NewDecoder
	NewEncoder = json.NewEncoder
	Unmarshal  = json.Unmarshal
)
