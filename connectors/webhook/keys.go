package webhook

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// maxKeys bounds the keys of a secret. A rotation needs two.
const maxKeys = 8

// Keys sign a request, each with a signature of its own. Without any, requests are unsigned.
type Keys struct {
	Shared  [][]byte
	Private []ed25519.PrivateKey
}

// ParseSecret reads keys of Standard Webhooks, separated by spaces: base64 behind "whsec_" for HMAC, or behind "whsk_" for Ed25519.
// Any other text is itself a key for HMAC.
func ParseSecret(secret string) (keys Keys, _ error) {
	if !strings.HasPrefix(secret, "whsec_") && !strings.HasPrefix(secret, "whsk_") {
		if secret != "" {
			keys.Shared = [][]byte{[]byte(secret)}
		}
		return keys, nil
	}
	for i, text := range strings.Fields(secret) {
		kind, encoded, _ := strings.Cut(text, "_")
		switch key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "=")); {
		case i == maxKeys:
			return Keys{}, errs.SQL(codes.InvalidParameterValue, "a secret has at most %d keys", maxKeys)
		case err == nil && kind == "whsec" && len(key) > 0:
			keys.Shared = append(keys.Shared, key)
		case err == nil && kind == "whsk" && (len(key) == ed25519.SeedSize || len(key) == ed25519.PrivateKeySize):
			keys.Private = append(keys.Private, ed25519.NewKeyFromSeed(key[:ed25519.SeedSize]))
		default:
			return Keys{}, errs.SQL(codes.InvalidParameterValue, "each key of a secret must be whsec_ and base64, or whsk_ and 32 or 64 bytes in base64")
		}
	}
	return keys, nil
}

// sign returns the header webhook-signature.
func (k Keys) sign(id, timestamp string, body []byte) string {
	signed := append([]byte(id+"."+timestamp+"."), body...)
	var signatures []string
	for _, key := range k.Shared {
		mac := hmac.New(sha256.New, key)
		mac.Write(signed)
		signatures = append(signatures, "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
	for _, key := range k.Private {
		signatures = append(signatures, "v1a,"+base64.StdEncoding.EncodeToString(ed25519.Sign(key, signed)))
	}
	return strings.Join(signatures, " ")
}
