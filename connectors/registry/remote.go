package registry

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/schemas"
)

const (
	// remoteTimeout bounds one request to another registry.
	remoteTimeout = 10 * time.Second
	// maxReferences bounds the versions that one schema refers to, directly or not.
	maxReferences = 1000
	// maxMissing bounds the ids that are remembered as unknown there.
	maxMissing = 1 << 16
)

// RemoteOptions name another schema registry. The zero value is none.
type RemoteOptions struct {
	// URL may contain a user name. Password is that user's password.
	URL, Password string
}

// Validate reports what is wrong with the options, without repeating a password.
func (o RemoteOptions) Validate() error {
	if o == (RemoteOptions{}) {
		return nil
	}
	u, err := url.Parse(o.URL)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return errs.New(errs.Invalid, "--registry must be an address such as http://registry:8081 or https://user@registry")
	}
	if _, has := u.User.Password(); has || (u.User == nil) != (o.Password == "") {
		return errs.New(errs.Invalid, "the user belongs in --registry, as in https://user@registry, and the password in --registry-password-file")
	}
	return nil
}

// Remote copies schemas from another registry into a Store. It only reads there.
type Remote struct {
	address string
	client  *sr.Client
	store   *schemas.Store
	mu      struct {
		sync.Mutex
		missing map[int32]time.Time // when the registry was asked for an id that it does not have
		fault   error
	}
}

// NewRemote returns the copier of a registry. The options must be valid.
func NewRemote(o RemoteOptions, store *schemas.Store) (*Remote, error) {
	u, err := url.Parse(o.URL)
	if err != nil {
		return nil, err
	}
	options := []sr.ClientOpt{sr.HTTPClient(&http.Client{Timeout: remoteTimeout})}
	if u.User != nil {
		options = append(options, sr.BasicAuth(u.User.Username(), o.Password))
	}
	u.User, u.Path = nil, strings.TrimSuffix(u.Path, "/")
	r := &Remote{address: u.String(), store: store}
	r.mu.missing = map[int32]time.Time{}
	r.client, err = sr.NewClient(append(options, sr.URLs(r.address))...)
	return r, err
}

// Lacked reports whether the registry did not have an id when it was asked after a time.
func (r *Remote) Lacked(id int32, after time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.missing[id].After(after)
}

// Fault returns why the last Copy has failed; nil: it has not.
func (r *Remote) Fault() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.fault
}

// Copy stores the schemas of those ids that the registry has, with the ones that they refer to. Errors: Unavailable.
func (r *Remote) Copy(ctx context.Context, ids []int32) (err error) {
	for _, id := range ids {
		if err = r.copy(ctx, id); err != nil {
			err = errs.New(errs.Unavailable, "schema id %d cannot be copied from the registry at %s: %w", id, r.address, err).
				WithHint("Records that need it wait. Check the registry, --registry and its password.")
			break
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.fault = err
	return err
}

func (r *Remote) copy(ctx context.Context, id int32) error {
	if _, known, err := r.store.Writer(ctx, id, log.Position{}); known || err != nil {
		return err
	}
	asked := time.Now()
	s, err := r.client.SchemaByID(ctx, int(id))
	if answer, ok := errors.AsType[*sr.ResponseError](err); ok && answer.ErrorCode == sr.ErrSchemaNotFound.Code {
		r.noteMissing(id, asked)
		return nil
	}
	if err != nil {
		return err
	}
	// A registry need not tell the subjects of an id. The schema then has a subject of its own.
	used := sr.SubjectSchema{Subject: fmt.Sprint("id-", id), Version: 1, ID: int(id), Schema: s}
	ctx = sr.WithParams(ctx, sr.ShowDeleted)
	subjects, err := r.client.SchemaVersionsByID(ctx, int(id))
	if answer, ok := errors.AsType[*sr.ResponseError](err); err != nil && (!ok || answer.StatusCode >= http.StatusInternalServerError) {
		return err
	}
	if len(subjects) > 0 && subjects[0].Subject != "" && subjects[0].Version > 0 {
		used.Subject, used.Version = subjects[0].Subject, subjects[0].Version
	}
	versions, err := r.withReferences(ctx, nil, used, new(int))
	if err == nil {
		err = r.store.Copy(ctx, versions)
	}
	return err
}

func (r *Remote) noteMissing(id int32, asked time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.mu.missing) >= maxMissing {
		clear(r.mu.missing)
	}
	r.mu.missing[id] = asked
}

// withReferences appends a version behind those that it refers to. requests counts the ones that were asked for.
func (r *Remote) withReferences(ctx context.Context, versions []*schemas.Version, s sr.SubjectSchema, requests *int) ([]*schemas.Version, error) {
	if s.Schema.Schema == "" || s.ID <= 0 {
		return nil, fmt.Errorf("the answer for version %d of subject %q has no schema", s.Version, s.Subject)
	}
	c := &schemas.Content{ID: int32(s.ID), Type: schema.Type(s.Type.String()), Text: s.Schema.Schema}
	for _, ref := range s.References {
		c.References = append(c.References, schemas.Reference{Name: ref.Name, Subject: ref.Subject, Version: int32(ref.Version)})
		if slices.ContainsFunc(versions, func(v *schemas.Version) bool { return v.Subject == ref.Subject && int(v.Number) == ref.Version }) {
			continue
		}
		*requests++
		if *requests > maxReferences {
			return nil, fmt.Errorf("it refers to more than %d schemas", maxReferences)
		}
		used, err := r.client.SchemaByVersion(ctx, ref.Subject, ref.Version)
		used.Subject, used.Version = ref.Subject, ref.Version
		if err == nil {
			versions, err = r.withReferences(ctx, versions, used, requests)
		}
		if err != nil {
			return nil, err
		}
	}
	return append(versions, &schemas.Version{Content: c, Subject: s.Subject, Number: int32(s.Version)}), nil
}
