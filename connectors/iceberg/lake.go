package iceberg

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	ice "github.com/apache/iceberg-go"
	icecatalog "github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/catalog/hadoop"
	"github.com/apache/iceberg-go/catalog/rest"
	"github.com/apache/iceberg-go/io/gocloud/s3"
	"github.com/apache/iceberg-go/utils"
	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"

	_ "github.com/miracledb/miracledb/connectors/iceberg/nosubstrait" // for a quick start
	"github.com/miracledb/miracledb/internal/errs"
)

const answerTimeoutDefault = 30 * time.Second

// answerTimeout bounds the wait for the answer to a request that the catalog or the object store has received. Tests lower it.
var answerTimeout = answerTimeoutDefault

// Config names the catalog that a server exports to. The zero value is none.
type Config struct {
	// Catalog is the URL of a REST catalog, or a local folder as file:///path.
	Catalog string
	// Warehouse is passed to a REST catalog. In a local folder it names a subfolder.
	Warehouse string
	// CredentialFile has lines of NAME=VALUE with Iceberg's property names. It is read again after each failure.
	CredentialFile string
}

// Validate checks the settings without calling the catalog.
func (c Config) Validate() error {
	if c.Catalog == "" {
		if c != (Config{}) {
			return errs.New(errs.Invalid, "--iceberg-warehouse and --iceberg-credential-file need --iceberg-catalog").
				WithHint("For a local folder, use --iceberg-catalog file:///path.")
		}
		return nil
	}
	u, err := url.Parse(c.Catalog)
	switch {
	case err == nil && u.User != nil:
		return errs.New(errs.Invalid, "--iceberg-catalog must not contain a user or password").WithHint("Put credentials into --iceberg-credential-file.")
	case err == nil && c.folder() != "":
		if c.Warehouse != "" && !filepath.IsLocal(c.Warehouse) || strings.Contains(c.Warehouse, ":") {
			return errs.New(errs.Invalid, "with a local catalog, --iceberg-warehouse must be the name of a subfolder")
		}
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "":
		return errs.New(errs.Invalid, "--iceberg-catalog must be the http:// or https:// URL of a REST catalog, or file:///path")
	}
	_, err = c.properties()
	return err
}

// folder is the directory of a local catalog; "" for any other.
func (c Config) folder() string {
	u, err := url.Parse(c.Catalog)
	if err != nil || u.Scheme != "file" && u.Scheme != "" || u.Host != "" || !filepath.IsAbs(u.Path) {
		return ""
	}
	return filepath.Join(u.Path, c.Warehouse)
}

func (c Config) properties() (ice.Properties, error) {
	properties := ice.Properties{}
	if c.CredentialFile == "" {
		return properties, nil
	}
	text, err := os.ReadFile(c.CredentialFile)
	if err != nil {
		return nil, errs.New(errs.Invalid, "--iceberg-credential-file: %w", err)
	}
	for i, line := range strings.Split(string(text), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, value, _ := strings.Cut(line, "=")
		if strings.Trim(value, "= ") == "" {
			return nil, errs.New(errs.Invalid, "line %d of --iceberg-credential-file is not NAME=VALUE", i+1).
				WithHint("Use Iceberg's property names, such as token=… or credential=CLIENT:SECRET.")
		}
		properties[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return properties, nil
}

// Lake is a connection to the catalog and its object store. It connects on first use, and is for one goroutine at a time.
type Lake struct {
	Config Config
	// Confirm, unless it is nil, precedes each change of the catalog, and fails if this node may no longer export.
	Confirm func(context.Context) error

	catalog   icecatalog.Catalog
	aws       *aws.Config
	transport *http.Transport
}

func (l *Lake) confirm(ctx context.Context) error {
	if l.Confirm == nil {
		return nil
	}
	return l.Confirm(ctx)
}

// connect returns a context in which all S3 clients share one pool of connections.
func (l *Lake) connect(ctx context.Context) (_ context.Context, err error) {
	switch folder := l.Config.folder(); {
	case l.catalog != nil:
	case l.Config.Catalog == "":
		err = errs.New(errs.Unavailable, "the server was started without --iceberg-catalog")
	case folder != "":
		var local *hadoop.Catalog
		if local, err = hadoop.NewCatalog("miracledb", (&url.URL{Scheme: "file", Path: folder}).String(), nil); err == nil {
			l.catalog = local
		}
	default:
		if err = l.connectREST(ctx); err != nil {
			err = errs.New(errs.Unavailable, "connecting to the Iceberg catalog: %w", err)
		}
	}
	if l.aws != nil {
		ctx = utils.WithAwsConfig(ctx, l.aws)
	}
	return ctx, err
}

func (l *Lake) connectREST(ctx context.Context) error {
	p, err := l.Config.properties()
	if err != nil {
		return err
	}
	if l.aws, err = s3.ParseAWSConfig(ctx, p); err != nil {
		return err
	}
	client, _ := l.aws.HTTPClient.(*awshttp.BuildableClient)
	l.transport = cmp.Or(client, awshttp.NewBuildableClient()).GetTransport()
	l.transport.ResponseHeaderTimeout = answerTimeout
	l.aws.HTTPClient, l.aws.Region = &http.Client{Transport: l.transport}, cmp.Or(l.aws.Region, p["rest.signing-region"], "us-east-1")
	headers := map[string]string{}
	for name, value := range p {
		if header, ok := strings.CutPrefix(name, "header."); ok {
			headers[header] = value
		}
	}
	options := []rest.Option{rest.WithWarehouseLocation(l.Config.Warehouse), rest.WithAwsConfig(*l.aws), rest.WithCustomTransport(l.transport), rest.WithHeaders(headers),
		rest.WithOAuthToken(p["token"]), rest.WithCredential(p["credential"]), rest.WithScope(p["scope"]), rest.WithPrefix(p["prefix"]), rest.WithAdditionalProps(p)}
	if p.GetBool("rest.sigv4-enabled", false) {
		options = append(options, rest.WithSigV4RegionSvc(p["rest.signing-region"], p["rest.signing-name"]))
	}
	if address := p["oauth2-server-uri"]; address != "" {
		u, err := url.Parse(address)
		if err != nil {
			return err
		}
		options = append(options, rest.WithAuthURI(u))
	}
	remote, err := rest.NewCatalog(ctx, "miracledb", l.Config.Catalog, options...)
	if err == nil {
		l.catalog = remote
	}
	return err
}

// Close ends the connection. The next use makes another.
func (l *Lake) Close() {
	if closer, ok := l.catalog.(interface{ Close() error }); ok {
		_ = closer.Close() // it has nothing to write
	}
	if l.transport != nil {
		l.transport.CloseIdleConnections()
	}
	*l = Lake{Config: l.Config, Confirm: l.Confirm}
}
