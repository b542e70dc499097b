package webhook

import (
	"net/http"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	"golang.org/x/net/http/httpguts"

	"github.com/miracledb/miracledb/internal/errs"
)

// reservedHeaders are the headers that a message cannot set. They address or frame the request, concern one hop (RFC 9110, 7.6.1), or
// authenticate the sender. The same holds for all names that begin with "Proxy-".
var reservedHeaders = []string{
	"Host", "Content-Length", "Transfer-Encoding", "Trailer", "Expect",
	"Connection", "Keep-Alive", "Te", "Upgrade", "Http2-Settings",
	"Authorization", "Webhook-Id", "Webhook-Timestamp", "Webhook-Signature",
}

// CheckHeader refuses a header that a message cannot have (22023). The error does not quote the value.
func CheckHeader(name, value string) error {
	switch canonical := http.CanonicalHeaderKey(name); {
	case !httpguts.ValidHeaderFieldName(name):
		return errs.SQL(codes.InvalidParameterValue, "%.100q is not a valid name of an HTTP header", name)
	case slices.Contains(reservedHeaders, canonical) || strings.HasPrefix(canonical, "Proxy-"):
		return errs.SQL(codes.InvalidParameterValue, "the HTTP header %.100q is reserved", name)
	case !httpguts.ValidHeaderFieldValue(value):
		return errs.SQL(codes.InvalidParameterValue, "the HTTP header %.100q has a line break or another control character", name)
	}
	return nil
}

// CheckAuthorization refuses a text that cannot be the header Authorization (22023). The error does not quote it.
func CheckAuthorization(value string) error {
	if !httpguts.ValidHeaderFieldValue(value) {
		return errs.SQL(codes.InvalidParameterValue, "parameter \"authorization\" has a line break or another control character")
	}
	return nil
}
