package merkle

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/mod/sumdb/note"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Key signs the roots of all trees of a server.
type Key struct{ private ed25519.PrivateKey }

// pemType is that of RFC 5958's PKCS #8, which openssl reads.
const pemType = "PRIVATE KEY"

// OpenKey reads the key in a file; a missing one is created with mode 0600.
func OpenKey(file string) (*Key, error) {
	b, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return newKey(file)
	} else if err != nil {
		return nil, errs.New(errs.Unavailable, "the key that signs the log's roots: %w", err)
	}
	return parseKey(b, file)
}

func parseKey(b []byte, from string) (*Key, error) {
	if block, _ := pem.Decode(b); block != nil && block.Type == pemType {
		if k, err := x509.ParsePKCS8PrivateKey(block.Bytes); err == nil {
			if private, ok := k.(ed25519.PrivateKey); ok {
				return &Key{private}, nil
			}
		}
	}
	return nil, errs.New(errs.Corrupt, "%s is not an Ed25519 key in PEM (PKCS #8)", from).
		WithHint("Restore it from a backup. If you remove it, a new key is created, which auditors do not have.")
}

// generateKey returns a new key in PEM.
func generateKey() ([]byte, error) {
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	return pem.EncodeToMemory(&pem.Block{Type: pemType, Bytes: der}), err
}

func newKey(file string) (*Key, error) {
	text, err := generateKey()
	if err != nil {
		return nil, err
	}
	if err := vfs.MakeDir(vfs.Default, filepath.Dir(file)); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(file+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	if _, err = f.Write(text); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if err := os.Rename(file+".new", file); err != nil {
		return nil, err
	}
	if err := vfs.SyncDir(vfs.Default, filepath.Dir(file)); err != nil {
		return nil, err
	}
	return parseKey(text, file)
}

// Verifier is the public key for the roots of one origin, as C2SP's signed-note writes it: NAME+HASH+KEY.
func (k *Key) Verifier(origin string) (string, error) {
	return note.NewEd25519VerifierKey(origin, k.private.Public().(ed25519.PublicKey))
}

func (k *Key) signer(origin string) (note.Signer, error) {
	text, err := k.Verifier(origin)
	if err != nil {
		return nil, err
	}
	v, err := note.NewVerifier(text)
	if err != nil {
		return nil, err
	}
	return &signer{k.private, v}, nil
}

// signer is a Key under the name of an origin.
type signer struct {
	private ed25519.PrivateKey
	public  note.Verifier
}

func (s *signer) Name() string                    { return s.public.Name() }
func (s *signer) KeyHash() uint32                 { return s.public.KeyHash() }
func (s *signer) Sign(msg []byte) ([]byte, error) { return ed25519.Sign(s.private, msg), nil }
