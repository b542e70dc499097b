package access

import (
	"context"
	"crypto/tls"
	"net/netip"
)

// Principal identifies a client in Kafka's form: "User:ann", or "User:CN=ann,O=shop" for a certificate.
type Principal string

// Anonymous is the principal of an unauthenticated client.
const Anonymous Principal = "User:ANONYMOUS"

// User is the principal of a user.
func User(name string) Principal { return Principal("User:" + name) }

type roleKey struct{}

// WithRole returns a context that carries the role of a request. The HTTP middleware calls it.
func WithRole(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, roleKey{}, name)
}

// RoleOf returns the role of a request, or "" if none was set.
func RoleOf(ctx context.Context) string {
	name, _ := ctx.Value(roleKey{}).(string)
	return name
}

type storageKey struct{}

// WithStorageKey returns a context that carries the StorageKey of the role that a request was authenticated as.
func WithStorageKey(ctx context.Context, role *Role) context.Context {
	return context.WithValue(ctx, storageKey{}, role.StorageKey())
}

// StorageKeyOf returns what WithStorageKey has said, or "".
func StorageKeyOf(ctx context.Context) string {
	key, _ := ctx.Value(storageKey{}).(string)
	return key
}

// Client is where a request comes from.
type Client struct {
	// Address has the port 0 when a proxy has named it.
	Address netip.AddrPort
	// TLS is nil for a connection in clear.
	TLS *tls.ConnectionState
}

// Remote is the address as HOST:PORT; "": it is not known.
func (c Client) Remote() string {
	if !c.Address.IsValid() {
		return ""
	}
	return c.Address.String()
}

type clientKey struct{}

// WithClient returns a context that carries the client of a request.
func WithClient(ctx context.Context, c Client) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

// ClientOf returns what WithClient has said, or the zero Client.
func ClientOf(ctx context.Context) Client {
	c, _ := ctx.Value(clientKey{}).(Client)
	return c
}
