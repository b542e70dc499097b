package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"gocloud.dev/blob"
	"gocloud.dev/blob/s3blob"
	"gocloud.dev/gcerrors"

	"github.com/miracledb/miracledb/internal/errs"
)

const (
	// A request may take requestTimeout, and one more second for each slowestRate bytes.
	requestTimeout = 30 * time.Second
	slowestRate    = 64 << 10
	listPage       = 1000
)

// Bucket is a Store in S3 or a compatible server.
type Bucket struct {
	blob         *blob.Bucket
	client       *s3.Client
	name, prefix string
	url          string
	// timeout limits one attempt of a request, patience all of them.
	timeout, patience time.Duration
	// answered is set once the store has answered a request.
	answered atomic.Bool
	lease    lease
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
	}
	for key, value := range defaults {
		if !q.Has(key) {
			q.Set(key, value)
		}
	}
	opened, client, err := connectS3(&url.URL{Scheme: u.Scheme, Host: u.Host, RawQuery: q.Encode()})
	if err != nil {
		return nil, errs.New(errs.Invalid, "backup repository s3://%s: %w", u.Host, cause(err))
	}
	if prefix != "" {
		prefix += "/"
		opened = blob.PrefixedBucket(opened, prefix)
	}
	b := &Bucket{blob: opened, client: client, name: u.Host, prefix: prefix, url: name.String(), timeout: requestTimeout, patience: outagePatience}
	b.lease.store, b.lease.term = b, leaseTerm
	return b, nil
}

// connectS3 returns the bucket of a URL with a client that does not retry, and that sends Content-MD5 with each upload. A bucket with
// Object Lock demands a checksum, and unlike the newer kinds every compatible server accepts this one.
func connectS3(u *url.URL) (*blob.Bucket, *s3.Client, error) {
	var opener s3blob.URLOpener
	configured, err := opener.OpenBucketURL(context.Background(), u)
	if err != nil {
		return nil, nil, err
	}
	var client *s3.Client
	configured.As(&client)
	client = s3.New(client.Options(), func(o *s3.Options) {
		o.Retryer, o.RetryMaxAttempts = aws.NopRetryer{}, 0
		if o.Region == "" && u.Query().Has("endpoint") { // A signature needs a region, also for a server that has none.
			o.Region = "us-east-1"
		}
		o.APIOptions = append(o.APIOptions, func(stack *middleware.Stack) error {
			if stack.ID() != "PutObject" && stack.ID() != "UploadPart" {
				return nil
			}
			return smithyhttp.AddContentChecksumMiddleware(stack)
		})
	})
	opened, err := s3blob.OpenBucket(context.Background(), client, u.Host, &opener.Options)
	return opened, client, errors.Join(err, configured.Close())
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

// describeFailure gives the error of one attempt its kind, and names the object.
func (b *Bucket) describeFailure(ctx context.Context, doing, name string, err error) error {
	var known *errs.Error
	switch code := gcerrors.Code(err); {
	case err == nil || errors.As(err, &known):
		return err
	case ctx.Err() != nil:
		return errs.New(errs.Canceled, "%s %s of %s: %w", doing, name, b.url, context.Cause(ctx))
	case errors.Is(err, errTooSlow), errors.Is(err, errBrokeOff):
		return errs.New(errs.Unavailable, "%s %s of %s: %w", doing, name, b.url, err)
	case codeOf(err) == "NoSuchBucket":
		return errs.New(errs.Unavailable, "the bucket of %s does not exist", b.url).WithHint("Check its name, or create it.")
	case code == gcerrors.NotFound && doing == "reading", statusOf(err) == http.StatusNotFound && doing == "deleting":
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
		if n, err := io.ReadFull(r, data); err != nil {
			return fmt.Errorf("%w after %d of %d bytes: %w", errBrokeOff, n, len(data), cause(err))
		}
		return nil
	})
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
		err = b.request(ctx, "listing", folder, func(ctx context.Context, _ func(int64)) error {
			page, next, err := b.blob.ListPage(ctx, token, listPage, &blob.ListOptions{Prefix: folder})
			if err != nil {
				return err
			}
			token = next
			for _, o := range page {
				if !strings.HasSuffix(o.Key, "/") { // some servers list folders
					out = append(out, Object{Name: o.Key, Size: o.Size, Modified: o.ModTime})
				}
			}
			return nil
		})
	}
	slices.SortFunc(out, func(a, b Object) int { return strings.Compare(a.Name, b.Name) })
	return out, err
}

// Delete: see Store. It bypasses the library, which would ask first whether the object exists.
func (b *Bucket) Delete(ctx context.Context, name string) error {
	err := b.request(ctx, "deleting", name, func(ctx context.Context, _ func(int64)) error {
		_, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.name, Key: aws.String(b.prefix + name)})
		return err
	})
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
