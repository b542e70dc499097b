package identity

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// keysWithin and maxKeySet bound the reading of a key set.
const (
	keysWithin = 5 * time.Second
	maxKeySet  = 1 << 20
)

// keySet is what a provider's key set (RFC 7517) says about signatures.
type keySet struct {
	keys []signingKey
	// unusable are the signing keys that cannot be read.
	unusable []unusableKey
}

type signingKey struct {
	jose.JSONWebKey
	// thumbprint identifies the key in later readings (RFC 7638).
	thumbprint string
}

type unusableKey struct {
	id  string
	err error
}

func (k unusableKey) Error() string { return fmt.Sprintf("key %.70q cannot be used: %v", k.id, k.err) }

// fault returns what is wrong with the set; nil if it has signing keys, and all can be used.
func (s *keySet) fault() error {
	switch {
	case len(s.unusable) > 0:
		return s.unusable[0]
	case len(s.keys) == 0:
		return errors.New("the key set has no public signing key")
	}
	return nil
}

// verify returns the claims of a token and the key that has signed it; nil if none has.
func (s *keySet) verify(token *jose.JSONWebSignature) ([]byte, *signingKey) {
	header := token.Signatures[0].Header
	if header.Algorithm == edDSAByCurve {
		header.Algorithm = string(jose.EdDSA)
	}
	for i := range s.keys {
		key := &s.keys[i]
		// A key is used with one algorithm only (RFC 8725, 3.1).
		if header.KeyID != "" && header.KeyID != key.KeyID || key.Algorithm != "" && key.Algorithm != header.Algorithm {
			continue
		}
		var verifier any = key.JSONWebKey
		if public, ok := key.Key.(ed25519.PublicKey); ok {
			verifier = ed25519Verifier(public)
		}
		if claims, err := token.Verify(verifier); err == nil {
			return claims, key
		}
	}
	return nil, nil
}

// edDSAByCurve is the second name that RFC 9864 gives EdDSA with the curve Ed25519.
const edDSAByCurve = "Ed25519"

// ed25519Verifier is a jose.OpaqueVerifier that accepts both names of the algorithm. go-jose knows only the first.
type ed25519Verifier ed25519.PublicKey

func (v ed25519Verifier) VerifyPayload(payload, signature []byte, algorithm jose.SignatureAlgorithm) error {
	if algorithm != jose.EdDSA && algorithm != edDSAByCurve || !ed25519.Verify(ed25519.PublicKey(v), payload, signature) {
		return jose.ErrCryptoFailure
	}
	return nil
}

func (o JWT) openKeys(ctx context.Context) (io.ReadCloser, error) {
	if !o.remote() {
		return os.Open(o.Keys)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, o.Keys, nil)
	if err != nil {
		return nil, err
	}
	r.Close = true
	answer, err := http.DefaultTransport.RoundTrip(r) // a redirect could leave TLS
	if err != nil {
		return nil, err
	}
	if answer.StatusCode == http.StatusOK {
		return answer.Body, nil
	}
	_ = answer.Body.Close()
	if to := answer.Header.Get("Location"); to != "" {
		return nil, fmt.Errorf("the provider redirects to %.200q, and redirects are not followed", to)
	}
	return nil, fmt.Errorf("the provider answered %s", answer.Status)
}

// readKeys reads the key set. A set without keys is no error: the provider has withdrawn them all.
func (o JWT) readKeys(ctx context.Context) (*keySet, error) {
	ctx, cancel := context.WithTimeout(ctx, keysWithin)
	defer cancel()
	from, err := o.openKeys(ctx)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	var text struct{ Keys []json.RawMessage }
	if err := json.NewDecoder(io.LimitReader(from, maxKeySet)).Decode(&text); err != nil {
		return nil, fmt.Errorf("invalid key set: %w", err)
	}
	if text.Keys == nil {
		return nil, errors.New(`invalid key set: it has no member "keys"`)
	}
	set := &keySet{}
	for _, key := range text.Keys {
		set.add(key)
	}
	return set, nil
}

// encrypts matches the algorithms of public keys for encryption (RFC 7518, section 4.1).
var encrypts = regexp.MustCompile(`^(RSA1_5|RSA-OAEP|ECDH-ES)`)

// add adds a key unless it is for encryption or of an unknown kind (RFC 7517, section 5).
func (s *keySet) add(text json.RawMessage) {
	var members map[string]any
	if json.Unmarshal(text, &members) != nil || members["use"] == "enc" {
		return
	}
	if algorithm, _ := members["alg"].(string); encrypts.MatchString(algorithm) {
		return
	}
	if operations, ok := members["key_ops"].([]any); ok && !slices.Contains(operations, "verify") && !slices.Contains(operations, "sign") {
		return
	}
	key, err := parseKey(members)
	if err == nil {
		s.keys = append(s.keys, key)
	} else if !errors.Is(err, jose.ErrUnsupportedKeyType) {
		id, _ := members["kid"].(string)
		s.unusable = append(s.unusable, unusableKey{id, err})
	}
}

// toBase64URL corrects the encoding of providers that pad their numbers, or use the standard alphabet.
var toBase64URL = strings.NewReplacer("=", "", "+", "-", "/", "_")

// parseKey reads a public key. It ignores certificates, which go-jose would check: the key is trusted because the set has it.
func parseKey(members map[string]any) (key signingKey, _ error) {
	for _, name := range []string{"x5c", "x5t", "x5t#S256", "x5u"} {
		delete(members, name)
	}
	for _, name := range []string{"n", "e", "x", "y"} {
		if number, ok := members[name].(string); ok {
			members[name] = toBase64URL.Replace(number)
		}
	}
	if members["alg"] == edDSAByCurve {
		members["alg"] = string(jose.EdDSA)
	}
	text, err := json.Marshal(members)
	if err != nil {
		return key, err
	}
	if err := key.UnmarshalJSON(text); err != nil {
		return key, err
	}
	if !key.IsPublic() {
		return key, errors.New("it is not a public key")
	}
	if key.Algorithm != "" && !slices.Contains(algorithms, jose.SignatureAlgorithm(key.Algorithm)) {
		return key, fmt.Errorf("its alg %.70q is not supported", key.Algorithm)
	}
	thumbprint, err := key.Thumbprint(crypto.SHA256)
	key.thumbprint = string(thumbprint)
	return key, err
}
