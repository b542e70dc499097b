package auth

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash"
	"strings"

	"github.com/miracledb/miracledb/log"
)

// secretProperty is the log's property with the secret, so all members of a cluster have the same.
const secretProperty = "subscription-key"

// Secret returns the key from which the server derives what clients must not forge or guess. Its first use creates it.
func Secret(ctx context.Context, l log.Log) (secret []byte, err error) {
	if secret = l.Properties().Values[secretProperty]; secret != nil {
		return secret, nil
	}
	err = l.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		if secret = p.Values[secretProperty]; secret == nil {
			secret = []byte(rand.Text())
		}
		return map[string][]byte{secretProperty: secret}, nil
	})
	return secret, err
}

// TokenSubject returns the claim sub of a JWT's claims, as JSON, or "" if there is none.
func TokenSubject(claims string) string {
	var all map[string]json.RawMessage
	if json.Unmarshal([]byte(claims), &all) != nil {
		return ""
	}
	return string(all["sub"])
}

// Signer signs the tokens with which a user who has logged in with a JWT resumes one subscription. Such a user must not read earlier states
// of the data, but a resume reads the state at the token's Position. The signature proves that the user had received that state.
//
// A nil Signer is that of any other user: it adds no signature and demands none. A Signer is for one goroutine at a time.
type Signer struct{ mac hash.Hash }

const (
	// signatureSeparator also begins a token's mark, so whatever reads only the Position of a token skips both.
	signatureSeparator = "~"
	signatureBytes     = 12
)

// NewSigner returns the Signer of a user for what is followed, such as a query and its parameters. It returns nil if there are no claims.
func NewSigner(ctx context.Context, l log.Log, role, claims, followed string, params ...json.RawMessage) (*Signer, error) {
	if claims == "" {
		return nil, nil
	}
	secret, err := Secret(ctx, l)
	if err != nil {
		return nil, err
	}
	derive := hmac.New(sha256.New, secret)
	derive.Write(fmt.Appendf(nil, "resume %q %q %q %q", role, TokenSubject(claims), followed, params))
	return &Signer{hmac.New(sha256.New, derive.Sum(nil))}, nil
}

// Sign returns a token followed by its signature, which needs no escaping in JSON or in a URL.
func (s *Signer) Sign(token string) string {
	if s == nil {
		return token
	}
	s.mac.Reset()
	s.mac.Write([]byte(token))
	return token + signatureSeparator + base64.RawURLEncoding.EncodeToString(s.mac.Sum(nil)[:signatureBytes])
}

// Verify reports whether Sign has returned a text, and if so for which token. Otherwise it returns the text itself.
func (s *Signer) Verify(signed string) (token string, ok bool) {
	if s == nil {
		return signed, true
	}
	token = signed[:max(strings.LastIndex(signed, signatureSeparator), 0)]
	if !hmac.Equal([]byte(s.Sign(token)), []byte(signed)) {
		return signed, false
	}
	return token, true
}
