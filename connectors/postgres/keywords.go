package postgres

import (
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// libpqKeywords are the connection parameters that pgx would send to the source as settings. Each has the values that ask for nothing which this
// client lacks; nil: any value does.
var libpqKeywords = map[string][]string{
	"replication": nil, "fallback_application_name": nil, "tcp_user_timeout": nil, "sslcompression": nil, "gsslib": nil, "load_balance_hosts": nil,
	"keepalives": nil, "keepalives_idle": nil, "keepalives_interval": nil, "keepalives_count": nil, "hostaddr": nil,
	"gssencmode": {"disable", "prefer"}, "gssdelegation": {"0"}, "requirepeer": {}, "sslcrl": {}, "sslcrldir": {},
	"ssl_min_protocol_version": {"TLSv1", "TLSv1.1", "TLSv1.2"}, "ssl_max_protocol_version": {"TLSv1.3"},
}

// takeKeywords applies and removes libpqKeywords (PostgreSQL 34.1.2).
func takeKeywords(config *pgx.ConnConfig) error {
	given := map[string]string{}
	for name, accepted := range libpqKeywords {
		if given[name] = config.RuntimeParams[name]; given[name] != "" && accepted != nil && !slices.Contains(accepted, given[name]) {
			return errs.SQL(codes.FeatureNotSupported, "this value of connection parameter %q is not supported", name)
		}
		delete(config.RuntimeParams, name)
	}
	numbers := map[string]int{"keepalives": 1}
	for name, value := range given {
		if !strings.HasPrefix(name, "keepalives") || value == "" {
			continue
		}
		n, err := strconv.ParseUint(value, 10, 16)
		numbers[name] = int(n)
		if err != nil {
			return errs.SQL(codes.Syntax, "invalid integer value for connection parameter %q", name)
		}
	}
	dialer := &net.Dialer{Timeout: config.ConnectTimeout, KeepAlive: -1, KeepAliveConfig: net.KeepAliveConfig{Enable: numbers["keepalives"] != 0, Count: numbers["keepalives_count"],
		Idle: time.Duration(numbers["keepalives_idle"]) * time.Second, Interval: time.Duration(numbers["keepalives_interval"]) * time.Second}}
	config.DialFunc = dialer.DialContext
	if address := given["hostaddr"]; address != "" {
		if net.ParseIP(address) == nil {
			return errs.SQL(codes.Syntax, "hostaddr must be one numeric IP address")
		}
		if strings.HasPrefix(config.Host, "/") { // pgx has chosen a socket's directory, and with it no TLS
			return errs.SQL(codes.Syntax, "hostaddr requires host").WithHint("Write host=%s.", address)
		}
		config.LookupFunc = func(context.Context, string) ([]string, error) { return []string{address}, nil }
	}
	return nil
}
