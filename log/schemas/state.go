package schemas

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
)

// Mode says what may be written.
type Mode string

// The modes, by the names of Confluent's API.
const (
	ReadWrite        Mode = "READWRITE"
	ReadOnly         Mode = "READONLY"
	ReadOnlyOverride Mode = "READONLY_OVERRIDE"
	Import           Mode = "IMPORT"
)

// Known reports whether m is one of the modes.
func (m Mode) Known() bool {
	return m == ReadWrite || m == ReadOnly || m == ReadOnlyOverride || m == Import
}

// Content is a schema with its id.
type Content struct {
	ID         int32
	Type       schema.Type
	Text       string
	References []Reference
	// Since is the append that registered the id.
	Since log.Position
	// Fingerprint is empty for an id that an earlier release or another registry has registered. Such a schema is parsed as earlier releases
	// did (schema.ParseReleased), so that its id keeps its meaning, and by the current parser only if that fails.
	Fingerprint string

	uses   []*Content // the schemas that References pointed to at the registration; nil for a missing one
	once   sync.Once
	parsed *schema.Schema
	err    error
	// releasedFault is why ParseReleased cannot read it.
	releasedFault error

	memberships []membership // guarded by the store's lock
}

// Schema parses the schema on its first call, and returns it. Errors: Invalid, for a schema that a registry would have refused.
func (c *Content) Schema() (*schema.Schema, error) {
	c.once.Do(func() {
		imports := make([]schema.Import, 0, len(c.uses))
		for i, u := range c.uses {
			if u == nil {
				c.err = errs.New(errs.Invalid, "reference %q: there is no version %d of subject %q", c.References[i].Name, c.References[i].Version, c.References[i].Subject)
				return
			}
			s, err := u.Schema()
			if err != nil {
				c.err = errs.New(errs.Invalid, "reference %q: %w", c.References[i].Name, err)
				return
			}
			if u.releasedFault != nil && c.releasedFault == nil && c.Fingerprint == "" {
				c.releasedFault = errs.New(errs.Invalid, "reference %q: %w", c.References[i].Name, u.releasedFault)
			}
			imports = append(imports, schema.Import{Name: c.References[i].Name, Schema: s})
		}
		if c.Fingerprint == "" && c.releasedFault == nil {
			c.parsed, c.releasedFault = schema.ParseReleased(c.Type, c.Text, imports)
		}
		if c.parsed == nil {
			c.parsed, c.err = schema.Parse(c.Type, c.Text, imports)
		}
	})
	return c.parsed, c.err
}

// ReleasedFault is why releases up to 0.20261225 could not read the schema, and rejected its records; nil when they could, or never had the id.
func (c *Content) ReleasedFault() error {
	_, err := c.Schema()
	return cmp.Or(c.releasedFault, err)
}

// Version is one version of a subject.
type Version struct {
	*Content
	Subject string
	Number  int32
	Deleted bool
}

// subject is what the records say of one subject.
type subject struct {
	versions  []*Version // by number, the deleted ones too
	level     schema.Level
	normalize *bool // nil: as for all subjects
	mode      Mode
	lineage   *lineage
}

func (s *subject) find(number int32) *Version {
	if i, ok := slices.BinarySearchFunc(s.versions, number, func(v *Version, n int32) int { return cmp.Compare(v.Number, n) }); ok {
		return s.versions[i]
	}
	return nil
}

// state is what the records up to an offset say.
type state struct {
	contents  map[int32]*Content
	byText    map[string]*Content // by textKey of the fingerprint or, without one, of the text
	maxID     int32
	subjects  map[string]*subject
	normalize *bool
	level     schema.Level
	mode      Mode
}

func newState() *state {
	return &state{contents: map[int32]*Content{}, byText: map[string]*Content{}, subjects: map[string]*subject{},
		level: schema.Backward, mode: ReadWrite}
}

// textKey returns a key of state.byText, which equal schemas share.
func textKey(t schema.Type, text string, refs []Reference) string {
	var b strings.Builder
	b.WriteString(string(t))
	for _, r := range refs {
		b.WriteString("\x00" + r.Name + "\x00" + r.Subject + "\x00" + strconv.Itoa(int(r.Version)))
	}
	return b.String() + "\x00\x00" + text
}

func (s *state) subject(name string) *subject {
	x := s.subjects[name]
	if x == nil {
		x = &subject{}
		s.subjects[name] = x
	}
	return x
}

// apply applies one record of the topic. It skips a record that no registry would write, because any client may write to the topic.
func (s *state) apply(key, value []byte, at log.Position) {
	var k recordKey
	if json.Unmarshal(key, &k) != nil {
		return
	}
	name := ""
	if k.Subject != nil {
		name = *k.Subject
	}
	switch k.KeyType {
	case keySchema:
		s.applySchema(name, k.Version, value, at)
	case keyConfig:
		v := configValue{}
		if value != nil && (json.Unmarshal(value, &v) != nil || !v.isValid()) {
			return
		}
		if name == "" {
			s.level, s.normalize = cmp.Or(v.Level, schema.Backward), v.Normalize
		} else {
			s.subject(name).level, s.subject(name).normalize = v.Level, v.Normalize
		}
	case keyMode:
		v := modeValue{}
		if value != nil && (json.Unmarshal(value, &v) != nil || !v.Mode.Known()) {
			return
		}
		if name == "" {
			s.mode = cmp.Or(v.Mode, ReadWrite)
		} else {
			s.subject(name).mode = v.Mode
		}
	case keyDeleteSubject, keyClearSubject:
		s.applySubject(k.KeyType, name, value)
	}
	if x := s.subjects[name]; x != nil && len(x.versions) == 0 && x.level == "" && x.normalize == nil && x.mode == "" {
		delete(s.subjects, name)
	}
}

// isValid reports whether the value sets a known compatibility level, or sets only whether schemas are normalized.
func (v *configValue) isValid() bool {
	return v.Level.Known() || v.Level == "" && v.Normalize != nil
}

func (s *state) applySchema(name string, number int32, value []byte, at log.Position) {
	x := s.subject(name)
	x.versions = slices.DeleteFunc(x.versions, func(v *Version) bool { return v.Number == number })
	var v schemaValue
	if value == nil || json.Unmarshal(value, &v) != nil || v.ID <= 0 || number <= 0 {
		return
	}
	v.SchemaType = cmp.Or(v.SchemaType, schema.Avro)
	c := s.contents[v.ID]
	if c == nil {
		c = &Content{ID: v.ID, Type: v.SchemaType, Text: v.Schema, References: v.References, Since: at, Fingerprint: v.Fingerprint}
		for _, r := range v.References {
			var uses *Content
			if u := s.subjects[r.Subject]; u != nil {
				if v := u.find(r.Version); v != nil {
					uses = v.Content
				}
			}
			c.uses = append(c.uses, uses)
		}
		s.contents[v.ID] = c
		if k := textKey(c.Type, cmp.Or(c.Fingerprint, c.Text), c.References); s.byText[k] == nil {
			s.byText[k] = c
		}
		s.maxID = max(s.maxID, v.ID)
	}
	x.descend(c, at)
	x.versions = append(x.versions, &Version{Content: c, Subject: name, Number: number, Deleted: v.Deleted})
	slices.SortFunc(x.versions, func(a, b *Version) int { return cmp.Compare(a.Number, b.Number) })
}

// applySubject soft-deletes a subject's versions up to the record's number (DELETE_SUBJECT), or removes all of them (CLEAR_SUBJECT).
func (s *state) applySubject(keyType, name string, value []byte) {
	x := s.subjects[name]
	v := subjectValue{}
	if x == nil || value == nil || json.Unmarshal(value, &v) != nil {
		return
	}
	if keyType == keyClearSubject {
		x.versions = nil
		return
	}
	for i, old := range x.versions {
		if old.Number <= v.Version && !old.Deleted {
			x.versions[i] = &Version{Content: old.Content, Subject: old.Subject, Number: old.Number, Deleted: true}
		}
	}
}

// users lists the ids of the live versions that refer to the given version.
func (s *state) users(name string, number int32) (ids []int32) {
	for _, x := range s.subjects {
		for _, v := range x.versions {
			if !v.Deleted && slices.ContainsFunc(v.References, func(r Reference) bool { return r.Subject == name && r.Version == number }) {
				ids = append(ids, v.ID)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
