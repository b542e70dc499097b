package schemas

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/schema"
)

const (
	// maxReferences bounds the direct references of a schema. maxReferred and maxReferredText bound the number and the bytes of the schemas
	// that it refers to directly or indirectly, because all of them are parsed with it.
	maxReferences   = 100
	maxReferred     = 1000
	maxReferredText = 8 * int(limit.SchemaText)
)

// Proposal is a schema that a client submits.
type Proposal struct {
	Type       schema.Type
	Text       string
	References []Reference
	// ID and Number are given in mode IMPORT only; 0: none.
	ID, Number int32
	// Normalize treats schemas as equal if they differ only in how they are written.
	Normalize bool
}

// basis is a copy of the state on which the decision about a proposal depends. It is taken under the store's lock, so that schemas can be
// parsed and compared without the lock. Before a write it is taken again, and must be unchanged.
type basis struct {
	mode      Mode
	level     schema.Level
	normalize bool
	versions  []*Version // of the subject, by number, the deleted ones too
	refs      []Reference
	uses      []*Content // the schemas that refs point to
	referred  int        // the bytes of all schemas that refs lead to
}

// basis returns the basis of a proposal for a subject. It resolves references to Latest into version numbers.
func (s *state) basis(name string, p *Proposal) (*basis, error) {
	if !p.Type.Known() {
		return nil, refuse(CodeInvalidSchema, "Invalid schema type %s", p.Type)
	}
	if len(p.References) > maxReferences {
		return nil, refuse(CodeInvalidSchema, "%d references, over the limit of %d", len(p.References), maxReferences)
	}
	b := &basis{mode: s.modeOf(name), level: s.levelOf(name), normalize: p.Normalize || s.normalizes(name),
		versions: slices.Clone(s.live(name, true)), refs: slices.Clone(p.References)}
	for i, r := range b.refs {
		v := s.version(r.Subject, r.Version)
		if v == nil {
			return nil, refuse(CodeInvalidSchema, "Invalid schema: no schema reference found for subject \"%s\" and version %d", r.Subject, r.Version)
		}
		b.refs[i].Version = v.Number
		b.uses = append(b.uses, v.Content)
	}
	var err error
	b.referred, err = referred(b.uses)
	return b, err
}

// referred returns the bytes of the given schemas and of all that they refer to, counting each once. It fails above the limits.
func referred(uses []*Content) (texts int, err error) {
	seen, left := map[*Content]bool{}, slices.Clone(uses)
	for len(left) > 0 {
		c := left[len(left)-1]
		left = left[:len(left)-1]
		if c == nil || seen[c] {
			continue
		}
		seen[c] = true
		if texts += len(c.Text); texts > maxReferredText || len(seen) > maxReferred {
			return 0, refuse(CodeInvalidSchema, "Invalid schema: its references lead to more than %d schemas, or %d bytes of them", maxReferred, maxReferredText)
		}
		left = append(left, c.uses...)
	}
	return texts, nil
}

func (b *basis) equal(o *basis) bool {
	return b.mode == o.mode && b.level == o.level && b.normalize == o.normalize && slices.Equal(b.versions, o.versions) && slices.Equal(b.refs, o.refs) && slices.Equal(b.uses, o.uses)
}

// lives reports whether the subject has a version that was not deleted.
func (b *basis) lives() bool {
	return slices.ContainsFunc(b.versions, func(v *Version) bool { return !v.Deleted })
}

// parse reads a proposal.
func (b *basis) parse(p *Proposal) (*schema.Schema, error) {
	var imports []schema.Import
	for i, u := range b.uses {
		used, err := u.Schema()
		if err != nil {
			return nil, refuse(CodeInvalidSchema, "Invalid schema: reference %q: %v", b.refs[i].Name, err)
		}
		imports = append(imports, schema.Import{Name: b.refs[i].Name, Schema: used})
	}
	x, err := schema.Parse(p.Type, p.Text, imports)
	if err != nil {
		return nil, refuse(CodeInvalidSchema, "Invalid schema of type %s: %v", p.Type, err)
	}
	// A Protobuf client computes its message indexes from the form that it has asked for, so the subject's setting must not normalize it.
	if p.Normalize || b.normalize && p.Type != schema.Protobuf {
		if x, err = x.Normal(); err != nil {
			return nil, refuse(CodeInvalidSchema, "Invalid schema of type %s: %v", p.Type, err)
		}
	}
	return x, nil
}

// same returns the version whose schema equals x, or nil. It prefers the newest with identical text, and otherwise takes the newest.
// Soft-deleted versions count only if deleted is set.
func (b *basis) same(x *schema.Schema, deleted bool) (found *Version) {
	for _, v := range slices.Backward(b.versions) {
		if v.Deleted && !deleted || v.Type != x.Type || !b.refersAlike(v) {
			continue
		}
		if old, err := v.Schema(); err == nil && old.Same(x, b.normalize) {
			if v.Text == x.Text {
				return v
			}
			found = cmp.Or(found, v)
		}
	}
	return found
}

// refersAlike reports whether a version has the proposal's references. An Avro proposal without references matches any, because Java's
// client sends a schema with its references inlined.
func (b *basis) refersAlike(v *Version) bool {
	if b.normalize && len(v.References) == len(b.refs) {
		return !slices.ContainsFunc(b.refs, func(r Reference) bool { return !slices.Contains(v.References, r) })
	}
	return slices.Equal(v.References, b.refs) || v.Type == schema.Avro && len(b.refs) == 0
}

// follow returns the reasons why x is incompatible with the subject's live versions, at the subject's compatibility level.
func (s *Store) follow(ctx context.Context, w *turn, b *basis, x *schema.Schema) ([]string, error) {
	var history []*schema.Schema
	for _, v := range b.versions {
		if v.Deleted {
			continue
		}
		if old, err := v.Schema(); err == nil { // A version that does not parse is left out.
			history = append(history, old)
		}
	}
	return s.compared(ctx, w, b.level, x, history)
}

// compared compares x with history. If the comparison needs more steps than the small lane allows, it is repeated in the large lane.
func (s *Store) compared(ctx context.Context, w *turn, l schema.Level, x *schema.Schema, history []*schema.Schema) ([]string, error) {
	faults, err := s.compare(ctx, w.steps(), l, x, history)
	if errs.Is(err, errs.Limit) && w.lane == small {
		if err := w.move(ctx, large); err != nil {
			return nil, err
		}
		faults, err = s.compare(ctx, w.steps(), l, x, history)
	}
	if errs.Is(err, errs.Limit) {
		return nil, refuse(CodeInvalidSchema, "Whether the schema may follow earlier ones cannot be decided at compatibility level %s: %v", l, err)
	}
	return faults, err
}

// version returns a live version; -1 is the newest. nil: none.
func (s *state) version(name string, number int32) *Version {
	x := s.subjects[name]
	if x == nil {
		return nil
	}
	for _, v := range slices.Backward(x.versions) {
		if !v.Deleted && (number == Latest || v.Number == number) {
			return v
		}
	}
	return nil
}

// errMoved reports that the basis of a registration has changed before its write.
var errMoved = errors.New("the subject has changed meanwhile")

// Register returns the version of a subject that has a schema, writing it when there is none. Schemas are read and compared while others read
// and write; when the subject changes meanwhile, the comparison is repeated.
func (s *Store) Register(ctx context.Context, name string, p Proposal) (*Version, error) {
	if err := checkSubject(name); err != nil {
		return nil, err
	}
	for {
		v, err := s.register(ctx, name, p)
		if !errors.Is(err, errMoved) {
			return v, err
		}
	}
}

func (s *Store) register(ctx context.Context, name string, p Proposal) (out *Version, err error) {
	b, err := s.basis(ctx, name, &p)
	if err != nil {
		return nil, err
	}
	w, err := s.turn(ctx, b, &p)
	if err != nil {
		return nil, err
	}
	defer w.end()
	x, err := b.parse(&p)
	if err != nil {
		return nil, err
	}
	if out = b.same(x, false); out != nil && p.agreesWith(out) {
		return out, nil // whatever the mode: producers register what they write when they start
	}
	if err := b.takes(name, &p); err != nil {
		return nil, err
	}
	if b.mode != Import {
		faults, err := s.follow(ctx, w, b, x)
		if err != nil {
			return nil, err
		}
		if len(faults) > 0 {
			return nil, refuse(CodeIncompatible, "Schema being registered is incompatible with an earlier schema for subject \"%s\", details: %s", name, strings.Join(faults, "; "))
		}
	}
	w.end() // The write may wait, and needs no place among the comparisons.
	err = s.write(ctx, func(st *state) ([]entry, error) {
		now, err := st.basis(name, &p)
		if err != nil {
			return nil, err
		}
		if !now.equal(b) {
			return nil, errMoved
		}
		if out, err = st.propose(name, &p, b.refs, x); err != nil {
			return nil, err
		}
		e, err := schemaEntry(out, false)
		return []entry{e}, err
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// agreesWith reports whether a version has the id and the number that the proposal asks for. A number counts only together with an id.
func (p *Proposal) agreesWith(v *Version) bool {
	if p.ID == 0 {
		return true
	}
	return p.ID == v.ID && (p.Number <= 0 || p.Number == v.Number)
}

// basis reads the topic to its end, and returns the basis of a proposal.
func (s *Store) basis(ctx context.Context, name string, p *Proposal) (*basis, error) {
	st, done, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	return st.basis(name, p)
}

// takes checks that the subject's mode allows the proposal to be registered.
func (b *basis) takes(name string, p *Proposal) error {
	switch {
	case b.mode == ReadOnly || b.mode == ReadOnlyOverride:
		return refuse(CodeOperationNotPermitted, "Subject %s is in read-only mode", name)
	case p.ID > 0 && b.mode != Import:
		return refuse(CodeOperationNotPermitted, "Subject %s is not in import mode", name)
	case p.ID == 0 && b.mode == Import:
		return refuse(CodeOperationNotPermitted, "Subject %s is in import mode", name)
	}
	return nil
}

// propose gives a new version its id and number.
func (s *state) propose(name string, p *Proposal, refs []Reference, x *schema.Schema) (*Version, error) {
	number := p.Number
	if number <= 0 {
		last := int32(0)
		if sub := s.subjects[name]; sub != nil && len(sub.versions) > 0 {
			last = sub.versions[len(sub.versions)-1].Number
		}
		if last == math.MaxInt32 {
			return nil, refuse(CodeOperationNotPermitted, "Subject %s has reached the highest version, %d", name, last)
		}
		number = last + 1
	} else if s.version(name, number) != nil {
		return nil, refuse(CodeOperationNotPermitted, "Version %d of subject %s exists with another schema", number, name)
	}
	v := &Version{Subject: name, Number: number}
	if p.ID == 0 {
		v.Content = s.withID(x, refs)
	} else if v.Content = s.contents[p.ID]; v.Content != nil {
		isSameSchema := slices.Equal(v.References, refs) && v.Type == p.Type && (v.Text == x.Text || v.is(x))
		if !isSameSchema {
			return nil, refuse(CodeOperationNotPermitted, "Overwrite new schema with id %d is not permitted.", p.ID)
		}
	}
	if v.Content == nil {
		v.Content = &Content{ID: cmp.Or(p.ID, s.nextID()), Type: p.Type, Text: x.Text, References: refs, Fingerprint: x.Fingerprint()}
	}
	return v, nil
}

// withID returns the Content, and so the id, that x has under any subject, or nil. An id without a fingerprint is found by its text.
func (s *state) withID(x *schema.Schema, refs []Reference) *Content {
	if c := s.byText[textKey(x.Type, x.Text, refs)]; c != nil && c.is(x) {
		return c
	}
	return s.byText[textKey(x.Type, x.Fingerprint(), refs)]
}

// is reports whether c is the same schema as x, so that records written with x can carry the id of c.
func (c *Content) is(x *schema.Schema) bool {
	if c.Fingerprint != "" {
		return c.Fingerprint == x.Fingerprint()
	}
	old, err := c.Schema()
	return err == nil && old.Same(x, false)
}

// nextID returns the id after the largest. If an import has used math.MaxInt32, it returns the smallest unused id.
func (s *state) nextID() int32 {
	id := s.maxID
	if id == math.MaxInt32 {
		id = 0
		for s.contents[id+1] != nil { // Some id is free, because 2^31 schemas would need a terabyte.
			id++
		}
	}
	return id + 1
}

// Latest stands for the newest version of a subject.
const Latest = -1

// Check returns the reasons why a proposal is incompatible with a version of a subject. number may be Latest, or 0 for all versions that the
// compatibility level covers. With those two, a subject without versions accepts any schema.
func (s *Store) Check(ctx context.Context, name string, number int32, p Proposal) (faults []string, err error) {
	b, err := s.basis(ctx, name, &p)
	if err != nil {
		return nil, err
	}
	w, err := s.turn(ctx, b, &p)
	if err != nil {
		return nil, err
	}
	defer w.end()
	x, err := b.parse(&p)
	if err != nil {
		return nil, err
	}
	if number == 0 || number == Latest && !b.lives() {
		return s.follow(ctx, w, b, x)
	}
	if !b.lives() {
		return nil, refuse(CodeVersionNotFound, "Version %d not found.", number)
	}
	v, err := s.Version(ctx, name, number, false)
	if err != nil {
		return nil, err
	}
	old, err := v.Schema()
	if err != nil {
		return nil, refuse(CodeInvalidSchema, "Version %d cannot be read: %v", number, err)
	}
	return s.compared(ctx, w, b.level, x, []*schema.Schema{old})
}

// Find returns the version of a subject that has a schema.
func (s *Store) Find(ctx context.Context, name string, p Proposal, deleted bool) (*Version, error) {
	b, err := s.basis(ctx, name, &p)
	if err != nil {
		return nil, err
	}
	if len(b.versions) == 0 || !deleted && !b.lives() {
		return nil, refuse(CodeSubjectNotFound, "Subject '%s' not found.", name)
	}
	w, err := s.turn(ctx, b, &p)
	if err != nil {
		return nil, err
	}
	defer w.end()
	x, err := b.parse(&p)
	if err != nil {
		return nil, err
	}
	if v := b.same(x, deleted); v != nil {
		return v, nil
	}
	return nil, refuse(CodeSchemaNotFound, "Schema not found")
}

// Has reports whether an id is used by a live version of a subject.
func (s *Store) Has(ctx context.Context, name string, id int32) (bool, error) {
	s.mu.RLock()
	found := s.mu.has(name, id)
	s.mu.RUnlock()
	if found {
		return true, nil
	}
	st, done, err := s.read(ctx)
	if err != nil {
		return false, err
	}
	defer done()
	return st.has(name, id), nil
}

func (s *state) has(name string, id int32) bool {
	return slices.ContainsFunc(s.live(name, false), func(v *Version) bool { return v.ID == id })
}

// live lists the versions of a subject, with the deleted ones where asked.
func (s *state) live(name string, deleted bool) []*Version {
	sub := s.subjects[name]
	if sub == nil {
		return nil
	}
	if deleted {
		return sub.versions
	}
	return slices.DeleteFunc(slices.Clone(sub.versions), func(v *Version) bool { return v.Deleted })
}

// checkSubject refuses names that a registry cannot hold.
func checkSubject(name string) error {
	isReserved := name == "" || name == "__GLOBAL" || name == "__EMPTY"
	// A record would hold a name that is not UTF-8 as another name.
	if isReserved || len(name) > 1024 || strings.ContainsFunc(name, unicode.IsControl) || !utf8.ValidString(name) {
		return refuse(CodeInvalidSubject, "The specified subject '%s' is not a valid subject.", name)
	}
	if strings.HasPrefix(name, ":") {
		return refuse(CodeInvalidSubject, "The specified subject '%s' is in a context; there is only the default one.", name)
	}
	return nil
}
