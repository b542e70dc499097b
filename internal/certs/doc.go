// Package certs is a server's TLS certificate, from files that may be replaced while it runs.
//
// A renewal (certbot, cert-manager) only replaces the files. A handshake checks them for changes at most once a second. New files that do
// not match, such as a certificate without its key during a renewal, are reported, and the old ones remain in use.
//
// Connections that are open keep the certificate that they began with.
//
// The package deliberately knows no port and no protocol.
package certs
