package backup

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
)

const (
	// keyObject holds the repository's own key, encrypted with the user's.
	keyObject    = "key"
	cipherMagic  = "MDBCRYP\x01"
	keySize      = 32
	saltSize     = 32
	cipherHeader = len(cipherMagic) + saltSize
	// cipherOverhead is the header and GCM's tag.
	cipherOverhead = int64(cipherHeader + 16)
)

// Key is 32 random bytes.
type Key []byte

// ReadKey reads a file with a Key: as bytes, or in hex or base64. Errors: NotFound, Invalid.
func ReadKey(path string) (Key, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, errs.New(errs.NotFound, "the key of the repository: %w", err)
	}
	defer func() { _ = f.Close() }()
	data, err := io.ReadAll(io.LimitReader(f, 4*keySize))
	if err != nil {
		return nil, errs.New(errs.Invalid, "the key of the repository: %w", err)
	}
	if len(data) == keySize {
		return data, nil
	}
	for _, decode := range []func(string) ([]byte, error){hex.DecodeString, base64.StdEncoding.DecodeString} {
		if key, err := decode(strings.TrimSpace(string(data))); err == nil && len(key) == keySize {
			return key, nil
		}
	}
	return nil, errs.New(errs.Invalid, "%s does not hold a key of %d bytes", path, keySize).WithHint("Create one with: openssl rand -hex 32 > FILE")
}

// derive returns the key for one purpose.
func (k Key) derive(salt []byte, purpose string) []byte {
	derived, err := hkdf.Key(sha256.New, k, salt, "miracledb backup "+purpose, keySize)
	if err != nil {
		panic(err) // a constant length
	}
	return derived
}

// objectCipher encrypts one object. Its key is used once, so the nonce is zero.
func (k Key) objectCipher(salt []byte) (_ cipher.AEAD, nonce []byte) {
	block, err := aes.NewCipher(k.derive(salt, "object"))
	if err != nil {
		panic(err) // a constant length
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		panic(err) // AES has the block size of GCM
	}
	return gcm, make([]byte, gcm.NonceSize())
}

func (k Key) encrypt(name string, plain []byte) []byte {
	out := make([]byte, cipherHeader, int64(len(plain))+cipherOverhead)
	salt := out[copy(out, cipherMagic):]
	_, _ = rand.Read(salt)
	gcm, nonce := k.objectCipher(salt)
	return gcm.Seal(out, nonce, plain, []byte(name))
}

// decrypt overwrites data. ok is false for another key, another name, or damage.
func (k Key) decrypt(name string, data []byte) (plain []byte, ok bool) {
	if int64(len(data)) < cipherOverhead || !bytes.HasPrefix(data, []byte(cipherMagic)) {
		return nil, false
	}
	gcm, nonce := k.objectCipher(data[len(cipherMagic):cipherHeader])
	plain, err := gcm.Open(data[cipherHeader:cipherHeader], nonce, data[cipherHeader:], []byte(name))
	return plain, err == nil
}

// encrypted is a Store whose objects are encrypted in another one. Sizes are those of the plain objects.
type encrypted struct {
	Store
	key Key
	mu  struct {
		sync.Mutex
		wrapped []byte // the key object
	}
}

// Unlock returns the repository in s: decrypted with key, or s itself if key is nil. With create, a key makes an empty repository an
// encrypted one, and a lost key object is written again. Errors: Denied (the key is wrong or missing), Invalid (the repository is not encrypted).
func Unlock(ctx context.Context, s Store, key Key, create bool) (Store, error) {
	if key != nil && len(key) != keySize {
		return nil, errs.New(errs.Invalid, "the key of a repository has %d bytes, not %d", keySize, len(key))
	}
	first, second, err := readKeyObjects(ctx, s)
	if err == nil && first == nil && second == nil {
		if key == nil {
			return s, nil
		}
		if first, err = newKeyObject(ctx, s, key, create); errs.Is(err, errs.Exists) {
			return Unlock(ctx, s, key, false)
		}
	}
	if err != nil {
		return nil, err
	}
	if key == nil {
		return nil, errs.New(errs.Denied, "%s is encrypted", s.URL()).WithHint("Give its key with --repo-key-file.")
	}
	own, wrapped := key.unwrap(first, second)
	if own == nil {
		return nil, errs.New(errs.Denied, "the key does not open %s", s.URL()).
			WithHint("Check --repo-key-file. If that is the right key, the repository's objects %q and %q are damaged.", keyObject, keyCopyObject)
	}
	e := &encrypted{Store: s, key: own}
	e.mu.wrapped = wrapped
	if create {
		_, _ = e.repairKey(ctx) // a full volume must not keep a prune out, and the next write reports a store that fails
	}
	return e, nil
}

func newKeyObject(ctx context.Context, s Store, key Key, create bool) ([]byte, error) {
	manifests, err := s.List(ctx, manifestFolder)
	switch {
	case err != nil:
		return nil, err
	case len(manifests) > 0:
		return nil, errs.New(errs.Invalid, "%s is not encrypted, or has lost its object %q", s.URL(), keyObject).
			WithHint("Leave out --repo-key-file. Only a new repository can be encrypted.")
	case !create:
		return nil, errs.New(errs.NotFound, "there are no backups in %s", s.URL()).WithHint("Check the address of the repository.")
	}
	own := make([]byte, keySize)
	_, _ = rand.Read(own)
	wrapped := key.encrypt(keyObject, own)
	return wrapped, s.Create(ctx, keyObject, wrapped)
}

// Rekey makes next the key that opens an unlocked repository. The objects keep the repository's own key. Errors: Invalid.
func Rekey(ctx context.Context, s Store, next Key) (err error) {
	e, ok := s.(*encrypted)
	if !ok || len(next) != keySize {
		return errs.New(errs.Invalid, "%s is not encrypted", s.URL()).WithHint("Only a new repository can be encrypted: give --repo-key-file to its first backup.")
	}
	release, err := s.Lock(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, release()) }()
	wrapped := next.encrypt(keyObject, e.key)
	if err := e.Store.Put(ctx, keyObject, wrapped); err != nil {
		return err
	}
	return e.Store.Put(ctx, keyCopyObject, wrapped)
}

func (e *encrypted) Put(ctx context.Context, name string, data []byte) error {
	return e.Store.Put(ctx, name, e.key.encrypt(name, data))
}

func (e *encrypted) Create(ctx context.Context, name string, data []byte) error {
	return e.Store.Create(ctx, name, e.key.encrypt(name, data))
}

func (e *encrypted) Get(ctx context.Context, name string, maxBytes int64) ([]byte, error) {
	data, err := e.Store.Get(ctx, name, maxBytes+cipherOverhead)
	if err != nil {
		return nil, err
	}
	plain, ok := e.key.decrypt(name, data)
	if !ok {
		return nil, errs.New(errs.Corrupt, "object %s of %s is damaged: it fails authentication", name, e.URL())
	}
	return plain, nil
}

func (e *encrypted) Stat(ctx context.Context, name string) (Object, error) {
	o, err := e.Store.Stat(ctx, name)
	o.Size = max(0, o.Size-cipherOverhead)
	return o, err
}

func (e *encrypted) List(ctx context.Context, folder string) ([]Object, error) {
	objects, err := e.Store.List(ctx, folder)
	for i := range objects {
		objects[i].Size = max(0, objects[i].Size-cipherOverhead)
	}
	return objects, err
}

// publicDigest is what the name of a block may show of its SHA-256: in an encrypted repository an HMAC, so that nobody can test a guess.
func publicDigest(s Store, digest string) string {
	e, ok := s.(*encrypted)
	if !ok {
		return digest
	}
	mac := hmac.New(sha256.New, e.key.derive(nil, "names"))
	mac.Write([]byte(digest))
	return hex.EncodeToString(mac.Sum(nil))
}
