package pgwire

import (
	"bytes"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"io"
	"net"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// This file switches a connection to TLS, either after an SSLRequest (encrypt) or at once (encryptDirectly). The handshake also yields two inputs
// of authentication: the hash of the server's certificate for SCRAM's channel binding, and the name in the client's certificate.

const (
	// handshakeRecord is the first byte of a TLS connection. No startup message begins with it, because its length would be far too large.
	handshakeRecord = 0x16
	// alpn is PostgreSQL's protocol name in the ALPN extension of a TLS handshake.
	alpn = "postgresql"
)

// bufferedConn is a connection whose first bytes have already been read. Read returns those bytes again, followed by the rest, from the reader in.
type bufferedConn struct {
	net.Conn
	in io.Reader
}

func (b bufferedConn) Read(p []byte) (int, error) { return b.in.Read(p) }

// encryptDirectly serves a client that begins with the TLS handshake (sslnegotiation=direct). The client must name the protocol by ALPN, so
// that an attacker cannot redirect a client of another protocol to this port.
func (c *conn) encryptDirectly(ctx context.Context) error {
	if c.server.o.TLS == nil {
		return io.EOF // the client expects TLS, and could not read an error message
	}
	// The read buffer already holds the first bytes of the handshake, so the TLS layer must get those before it reads from the socket.
	begun, _ := c.in.Peek(c.in.Buffered())
	if err := c.handshake(ctx, bufferedConn{c.net, io.MultiReader(bytes.NewReader(bytes.Clone(begun)), c.net)}); err != nil {
		return err
	}
	if c.tlsState.NegotiatedProtocol != alpn {
		return c.fatal(errs.SQL(codes.ProtocolViolation, "received direct SSL connection request without ALPN protocol negotiation extension"))
	}
	return nil
}

// encrypt accepts an SSLRequest, and switches the connection to TLS.
func (c *conn) encrypt(ctx context.Context) error {
	if _, already := c.net.(*tls.Conn); already {
		return c.fatal(errs.SQL(codes.ProtocolViolation, "the connection is encrypted already"))
	}
	// Bytes that arrived before the handshake are not authenticated. A man in the middle could have injected them (CVE-2021-23214).
	if c.in.Buffered() > 0 {
		return c.fatal(errs.SQL(codes.ProtocolViolation, "received unencrypted data after SSL request"))
	}
	c.out = append(c.out, 'S')
	if err := c.flush(); err != nil {
		return err
	}
	return c.handshake(ctx, c.net)
}

func (c *conn) handshake(ctx context.Context, below net.Conn) error {
	// The certificate files may be reloaded at any time, so the variable served captures the configuration that this handshake really uses. Session
	// resumption is disabled, because a resumed session would keep the certificate of its first handshake.
	served := c.server.o.TLS
	config := served.Clone()
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if choose := c.server.o.TLS.GetConfigForClient; choose != nil {
			now, err := choose(hello)
			if err != nil {
				return nil, err
			}
			served = now
		}
		served = served.Clone()
		served.SessionTicketsDisabled, served.NextProtos = true, []string{alpn}
		return served, nil
	}
	encrypted := tls.Server(below, config)
	if err := encrypted.HandshakeContext(ctx); err != nil {
		return err
	}
	c.net = encrypted
	c.in.Reset(encrypted)
	c.channelBinding = serverEndPointHash(served)
	c.tlsState = new(encrypted.ConnectionState())
	if c.certificateName = verifiedCommonName(served.ClientCAs, c.tlsState.PeerCertificates); c.certificateName == "" {
		c.tlsState.PeerCertificates = nil // An unverified certificate is discarded, so that pg_stat_ssl does not show it.
	}
	return nil
}

// serverEndPointHash returns the hash of the server's certificate for SCRAM's channel binding (tls-server-end-point, RFC 5929, section 4.1). It
// returns nil if the certificate's signature algorithm names no hash.
func serverEndPointHash(served *tls.Config) []byte {
	if len(served.Certificates) == 0 {
		return nil
	}
	cert, err := x509.ParseCertificate(served.Certificates[0].Certificate[0])
	if err != nil {
		return nil
	}
	hash := crypto.SHA256 // RFC 5929 also prescribes SHA-256 for certificates that are signed with MD5 or SHA-1.
	switch cert.SignatureAlgorithm {
	case x509.SHA384WithRSA, x509.SHA384WithRSAPSS, x509.ECDSAWithSHA384:
		hash = crypto.SHA384
	case x509.SHA512WithRSA, x509.SHA512WithRSAPSS, x509.ECDSAWithSHA512:
		hash = crypto.SHA512
	case x509.PureEd25519:
		return nil
	case x509.UnknownSignatureAlgorithm:
		if hash = pssHash(cert.Raw); hash == 0 {
			return nil
		}
	}
	h := hash.New()
	h.Write(cert.Raw)
	return h.Sum(nil)
}

// pssHash returns the hash function of a certificate's RSA-PSS signature (RFC 4055), or 0 for any other signature. crypto/x509 recognizes
// RSA-PSS only if the salt is as long as the hash, and OpenSSL's salt is longer.
func pssHash(der []byte) crypto.Hash {
	var cert struct {
		Signed    asn1.RawValue
		Algorithm pkix.AlgorithmIdentifier
	}
	var parameters struct {
		Hash pkix.AlgorithmIdentifier `asn1:"explicit,tag:0"`
	}
	// The object identifier is that of RSASSA-PSS.
	if _, err := asn1.Unmarshal(der, &cert); err != nil || cert.Algorithm.Algorithm.String() != "1.2.840.113549.1.1.10" {
		return 0
	}
	if _, err := asn1.Unmarshal(cert.Algorithm.Parameters.FullBytes, &parameters); err != nil {
		return 0
	}
	const sha2 = "2.16.840.1.101.3.4.2."
	return map[string]crypto.Hash{sha2 + "1": crypto.SHA256, sha2 + "2": crypto.SHA384, sha2 + "3": crypto.SHA512}[parameters.Hash.Algorithm.String()]
}

// verifiedCommonName returns the common name of a client's certificate if one of the authorities has signed it, and otherwise "". A certificate of
// an unknown authority is not an error, because libpq presents whatever certificate it finds in the user's home directory.
func verifiedCommonName(authorities *x509.CertPool, shown []*x509.Certificate) string {
	if authorities == nil || len(shown) == 0 {
		return ""
	}
	between := x509.NewCertPool()
	for _, c := range shown[1:] {
		between.AddCert(c)
	}
	_, err := shown[0].Verify(x509.VerifyOptions{Roots: authorities, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	if err != nil {
		return ""
	}
	return shown[0].Subject.CommonName
}
