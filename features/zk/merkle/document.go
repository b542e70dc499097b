package merkle

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/record"
)

// Document is a proof that can be verified without the log: records and an older root that a signed root covers.
type Document struct {
	// Checkpoint is the signed root that everything else is verified against.
	Checkpoint string   `json:"checkpoint"`
	Records    []Record `json:"records,omitempty"`
	Earlier    *Earlier `json:"earlier,omitempty"`
}

// Record is a record with the proof that it has a leaf.
type Record struct {
	Offset    int64       `json:"offset"`
	Timestamp int64       `json:"timestamp"` // Unix milliseconds
	Key       Bytes       `json:"key"`
	Value     Bytes       `json:"value"`
	Headers   []Header    `json:"headers,omitempty"`
	Leaf      int64       `json:"leaf"`
	Path      []tlog.Hash `json:"path"`
}

// Header is one header of a record.
type Header struct {
	Key   Bytes `json:"key"`
	Value Bytes `json:"value"`
}

// Earlier is an older signed root with the proof that the newer one covers all that it does.
type Earlier struct {
	Checkpoint string      `json:"checkpoint"`
	Path       []tlog.Hash `json:"path"`
}

// NewRecord copies a record.
func NewRecord(r *record.Record) Record {
	out := Record{Offset: r.Offset, Timestamp: r.Timestamp, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, Header{bytes.Clone(h.Key), bytes.Clone(h.Value)})
	}
	return out
}

func (r *Record) hash() tlog.Hash {
	rec := record.Record{Offset: r.Offset, Timestamp: r.Timestamp, Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		rec.Headers = append(rec.Headers, record.Header{Key: h.Key, Value: h.Value})
	}
	var buffer []byte
	return hashOf(&buffer, &rec)
}

// Verified is what a document proves, beside its records.
type Verified struct {
	Checkpoint
	Earlier *Root
}

// Verify checks everything that the document says against the log's public key (see Key.Verifier): the signatures, that each record has its leaf,
// and that the earlier root is a prefix. Errors: Invalid.
func (d *Document) Verify(verifier string) (Verified, error) {
	c, err := OpenCheckpoint(d.Checkpoint, verifier)
	v := Verified{Checkpoint: c}
	if err != nil {
		return v, err
	}
	if len(d.Records) > maxProven {
		return v, errs.New(errs.Invalid, "a proof can have at most %d records", maxProven)
	}
	for i := range d.Records {
		if err := d.Records[i].verify(c.Root); err != nil {
			return v, err
		}
	}
	if d.Earlier == nil {
		return v, nil
	}
	old, err := OpenCheckpoint(d.Earlier.Checkpoint, verifier)
	if err != nil {
		return v, fmt.Errorf("the earlier root: %w", err)
	}
	if old.Origin != c.Origin {
		return v, errs.New(errs.Invalid, "the earlier root belongs to %s, not to %s", old.Origin, c.Origin)
	}
	if err := checkExtends(d.Earlier.Path, c.Root, old.Root); err != nil {
		return v, errs.New(errs.Invalid, "the root does not cover what the earlier one did: %w", err)
	}
	v.Earlier = &old.Root
	return v, nil
}

func (r *Record) verify(root Root) error {
	if err := tlog.CheckRecord(r.Path, root.Records, root.Hash, r.Leaf, r.hash()); err != nil {
		return errs.New(errs.Invalid, "the record at offset %d is not under the root: %w", r.Offset, err)
	}
	return nil
}

// String is the bytes as a person reads them.
func (b Bytes) String() string {
	if b == nil {
		return "null"
	}
	if !utf8.Valid(b) {
		return fmt.Sprintf("\\x%x", []byte(b))
	}
	return fmt.Sprintf("%q", string(b))
}

// Bytes are a key or a value in JSON: a string where they are text, else {"base64": ...}; null is Kafka's null. Unlike record.Content
// it preserves every byte, which hashes need.
type Bytes []byte

type binary64 struct {
	Base64 []byte `json:"base64"`
}

// MarshalJSON implements json.Marshaler.
func (b Bytes) MarshalJSON() ([]byte, error) {
	switch {
	case b == nil:
		return []byte("null"), nil
	case utf8.Valid(b):
		return json.Marshal(string(b))
	}
	return json.Marshal(binary64{b})
}

// UnmarshalJSON implements json.Unmarshaler.
func (b *Bytes) UnmarshalJSON(p []byte) error {
	if string(p) == "null" {
		*b = nil
		return nil
	}
	if p[0] == '"' {
		var s string
		err := json.Unmarshal(p, &s)
		*b = append(Bytes{}, s...)
		return err
	}
	var v binary64
	err := json.Unmarshal(p, &v)
	*b = append(Bytes{}, v.Base64...)
	return err
}
