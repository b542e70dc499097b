package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/s3blob"
	"gocloud.dev/gcerrors"

	"github.com/miracledb/miracledb/internal/errs"
)

const (
	// A request may take requestTimeout, and one more second for each slowestRate bytes.
	requestTimeout = 30 * time.Second
	slowestRate    = 64 << 10
	// readAttempts is how often an object is requested whose body breaks off. The SDK retries only up to the headers.
	readAttempts = 3
	listPage     = 1000
)

// Bucket is a Store in S3 or a compatible server.
type Bucket struct {
	blob    *blob.Bucket
	url     string
	timeout time.Duration
	lease   lease
}

// openBucket contacts no server. The prefix is the URL's path or its parameter "prefix"; the other parameters are those of s3blob.
func openBucket(u *url.URL) (*Bucket, error) {
	q, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errs.New(errs.Invalid, "invalid parameters of the backup repository: %w", err)
	}
	endpoint, err := url.Parse(q.Get("endpoint"))
	switch {
	case u.User != nil || err == nil && endpoint.User != nil:
		return nil, errs.New(errs.Invalid, "the URL of a backup repository must not contain credentials").
			WithHint("Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use another source of the AWS SDK.")
	case u.Host == "":
		return nil, errs.New(errs.Invalid, "the backup repository names no bucket").WithHint("Write s3://BUCKET/PREFIX?region=REGION.")
	case q.Has("endpoint") && (err != nil || endpoint.Host == "" || endpoint.Scheme != "http" && endpoint.Scheme != "https"):
		return nil, errs.New(errs.Invalid, "invalid endpoint of the backup repository").WithHint("Write endpoint=https://HOST:PORT.")
	}
	prefix := strings.Trim(path.Join("/", u.Path, q.Get("prefix")), "/")
	q.Del("prefix")
	name := url.URL{Scheme: u.Scheme, Host: u.Host, Path: prefix, RawQuery: strings.NewReplacer("%3A", ":", "%2F", "/").Replace(q.Encode())}
	defaults := map[string]string{"response_checksum_validation": "when_required"} // every object has a checksum of its own
	if q.Has("endpoint") {
		defaults["use_path_style"], defaults["request_checksum_calculation"] = "true", "when_required"
		if os.Getenv("AWS_REGION")+os.Getenv("AWS_DEFAULT_REGION") == "" {
			defaults["region"] = "us-east-1"
		}
	}
	for key, value := range defaults {
		if !q.Has(key) {
			q.Set(key, value)
		}
	}
	opened, err := new(s3blob.URLOpener).OpenBucketURL(context.Background(), &url.URL{Scheme: u.Scheme, Host: u.Host, RawQuery: q.Encode()})
	if err != nil {
		return nil, errs.New(errs.Invalid, "backup repository s3://%s: %w", u.Host, cause(err))
	}
	if prefix != "" {
		opened = blob.PrefixedBucket(opened, prefix+"/")
	}
	b := &Bucket{blob: opened, url: name.String(), timeout: requestTimeout}
	b.lease.store, b.lease.term = b, leaseTerm
	return b, nil
}

// cause removes the library's wrapper, which repeats the URL or the object's name.
func cause(err error) error {
	var request interface {
		error
		Operation() string
	}
	if errors.As(err, &request) {
		return request
	}
	if inner := errors.Unwrap(err); inner != nil {
		return inner
	}
	return err
}

// URL has the prefix as its path and the parameters in order, so that all spellings of a repository have one hold.
func (b *Bucket) URL() string { return b.url }

var errTooSlow = errors.New("the store did not answer in time")

// request runs f under a time limit, which allow extends for a number of bytes.
func (b *Bucket) request(ctx context.Context, doing, name string, f func(ctx context.Context, allow func(bytes int64)) error) error {
	limited, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(b.timeout, func() { cancel(errTooSlow) })
	defer timer.Stop()
	err := f(limited, func(n int64) { timer.Reset(b.timeout + time.Duration(n/slowestRate)*time.Second) })
	var known *errs.Error
	var api interface{ ErrorCode() string }
	switch code := gcerrors.Code(err); {
	case err == nil || errors.As(err, &known):
		return err
	case ctx.Err() != nil:
		return errs.New(errs.Canceled, "%s %s of %s: %w", doing, name, b.url, context.Cause(ctx))
	case limited.Err() != nil:
		return errs.New(errs.Unavailable, "%s %s of %s: %w", doing, name, b.url, errTooSlow)
	case errors.As(err, &api) && api.ErrorCode() == "NoSuchBucket":
		return errs.New(errs.Unavailable, "the bucket of %s does not exist", b.url).WithHint("Check its name, or create it.")
	case code == gcerrors.NotFound && (doing == "reading" || doing == "deleting"):
		return errs.New(errs.NotFound, "%s has no object %s", b.url, name)
	case code == gcerrors.FailedPrecondition && doing == "creating":
		return errs.New(errs.Exists, "%s already has the object %s", b.url, name)
	}
	return errs.New(errs.Unavailable, "%s %s of %s: %w", doing, name, b.url, cause(err))
}

// Put: see Store.
func (b *Bucket) Put(ctx context.Context, name string, data []byte) error {
	return b.upload(ctx, "writing", name, data, false)
}

// Create: see Store.
func (b *Bucket) Create(ctx context.Context, name string, data []byte) error {
	return b.upload(ctx, "creating", name, data, true)
}

func (b *Bucket) upload(ctx context.Context, doing, name string, data []byte, ifAbsent bool) error {
	return b.request(ctx, doing, name, func(ctx context.Context, allow func(int64)) error {
		allow(int64(len(data)))
		return b.blob.Upload(ctx, name, bytes.NewReader(data), &blob.WriterOptions{ContentType: "application/octet-stream", IfNotExist: ifAbsent})
	})
}

// Get: see Store.
func (b *Bucket) Get(ctx context.Context, name string, maxBytes int64) (data []byte, err error) {
	for range readAttempts {
		brokeOff := false
		err = b.request(ctx, "reading", name, func(ctx context.Context, allow func(int64)) error {
			r, err := b.blob.NewReader(ctx, name, nil)
			if err != nil {
				return err
			}
			defer func() { _ = r.Close() }()
			if r.Size() > maxBytes {
				return errs.New(errs.Limit, "object %s has %d bytes, over the limit of %d", name, r.Size(), maxBytes)
			}
			allow(r.Size())
			data = make([]byte, max(r.Size(), 0))
			n, err := io.ReadFull(r, data)
			if brokeOff = err != nil && ctx.Err() == nil; brokeOff {
				return errs.New(errs.Unavailable, "reading %s of %s: the answer broke off after %d of %d bytes: %w", name, b.url, n, len(data), cause(err))
			}
			return err
		})
		if !brokeOff {
			break
		}
	}
	return data, err
}

// Stat: see Store.
func (b *Bucket) Stat(ctx context.Context, name string) (o Object, err error) {
	err = b.request(ctx, "reading", name, func(ctx context.Context, _ func(int64)) error {
		a, err := b.blob.Attributes(ctx, name)
		if err == nil {
			o = Object{Name: name, Size: a.Size, Modified: a.ModTime}
		}
		return err
	})
	return o, err
}

// List: see Store.
func (b *Bucket) List(ctx context.Context, folder string) (out []Object, err error) {
	for token := blob.FirstPageToken; len(token) > 0 && err == nil; {
		err = b.request(ctx, "listing", folder, func(ctx context.Context, _ func(int64)) (err error) {
			var page []*blob.ListObject
			page, token, err = b.blob.ListPage(ctx, token, listPage, &blob.ListOptions{Prefix: folder})
			for _, o := range page {
				if !strings.HasSuffix(o.Key, "/") { // some servers list folders
					out = append(out, Object{Name: o.Key, Size: o.Size, Modified: o.ModTime})
				}
			}
			return err
		})
	}
	slices.SortFunc(out, func(a, b Object) int { return strings.Compare(a.Name, b.Name) })
	return out, err
}

// Delete: see Store.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	err := b.request(ctx, "deleting", name, func(ctx context.Context, _ func(int64)) error { return b.blob.Delete(ctx, name) })
	if errs.Is(err, errs.NotFound) {
		return nil
	}
	return err
}

// Lock: see Store. It takes a lease.
func (b *Bucket) Lock(ctx context.Context) (release func() error, err error) {
	return b.lease.acquire(ctx)
}

// Held: see Store.
func (b *Bucket) Held(ctx context.Context) error { return b.lease.renew(ctx, false) }

// Leased: see Store.
func (b *Bucket) Leased() bool { return true }
