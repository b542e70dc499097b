package he

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/tuneinsight/lattigo/v5/core/rlwe"
	"github.com/tuneinsight/lattigo/v5/schemes/bgv"

	"github.com/miracledb/miracledb/internal/errs"
)

// keyFile is the one file of a directory of keys: a line of keyPrefix and the master secret in hexadecimal. Everything else is derived
// from the secret, so that it can be kept on paper.
const (
	keyFile   = "secret.key"
	keyPrefix = "miracledb-he-1:"
)

// master is the secret of a client.
type master [32]byte

// derive returns the seed of a name, derived from the secret.
func (m master) derive(name string) seed {
	return sha256.Sum256(append([]byte("miracledb he "+name+"\x00"), m[:]...))
}

func (m master) id() (id keyID) {
	from := m.derive("id")
	copy(id[:], from[:])
	return id
}

// secret creates the scheme's secret polynomial, whose coefficients are -1, 0 and 1.
func (m master) secret(s *scheme, name string) *rlwe.SecretKey {
	params := s.params()
	key := rlwe.NewSecretKey(params)
	random := newStream(m.derive(name))
	var b [1]byte
	for i := range 1 << s.logN {
		for b[0] = 255; b[0] == 255; { // 255 values fall evenly into three
			_, _ = random.Read(b[:])
		}
		for j, q := range s.q {
			key.Value.Q.Coeffs[j][i] = [...]uint64{0, 1, q - 1}[b[0]%3]
		}
	}
	params.RingQ().NTT(key.Value.Q, key.Value.Q)
	params.RingQ().MForm(key.Value.Q, key.Value.Q)
	return key
}

// generate creates a new key in dir, which must have none.
func generate(dir string) (master, error) {
	var m master
	if _, err := rand.Read(m[:]); err != nil {
		return m, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return m, err
	}
	f, err := os.OpenFile(filepath.Join(dir, keyFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return m, errs.New(errs.Exists, "%s has a key already", dir).WithHint("A new key reads nothing of what the old one has encrypted. Name another directory.")
	}
	if err != nil {
		return m, err
	}
	_, err = fmt.Fprintf(f, "%s%x\n", keyPrefix, m[:])
	return m, errors.Join(err, f.Sync(), f.Close())
}

func readKey(dir string) (m master, err error) {
	name := filepath.Join(dir, keyFile)
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return m, errs.New(errs.NotFound, "%s has no key", dir).WithHint("miracledb he keygen --keys %s creates one.", dir)
	}
	if err != nil {
		return m, err
	}
	digits, ok := strings.CutPrefix(strings.TrimSpace(string(text)), keyPrefix)
	secret, err := hex.DecodeString(digits)
	if !ok || err != nil || len(secret) != len(m) {
		return m, errs.New(errs.Invalid, "%s is not a key: it has one line, %q and %d hexadecimal digits", name, keyPrefix, 2*len(m))
	}
	return master(secret), nil
}

// client encrypts and decrypts in one scheme.
type client struct {
	scheme    *scheme
	key       keyID
	encoder   *bgv.Encoder
	encryptor *rlwe.Encryptor
	decryptor *rlwe.Decryptor
}

func newClient(m master, s *scheme, name string) *client {
	secret := m.secret(s, name)
	params := s.params()
	return &client{s, m.id(), bgv.NewEncoder(params), bgv.NewEncryptor(params, secret), bgv.NewDecryptor(params, secret)}
}

// encrypt encrypts slots as a seeded kind.
func (c *client) encrypt(k kind, count uint32, slots []uint64) ([]byte, error) {
	var from seed
	if _, err := rand.Read(from[:]); err != nil {
		return nil, err
	}
	params := c.scheme.params()
	pt := bgv.NewPlaintext(params, params.MaxLevel())
	if err := c.encoder.Encode(slots, pt); err != nil {
		return nil, err
	}
	ct, err := c.encryptor.WithPRNG(newStream(from)).EncryptNew(pt)
	if err != nil {
		return nil, err
	}
	random := make(polynomial, c.scheme.coefficients())
	c.scheme.expand(from, random)
	if !slices.Equal(c.scheme.flat(ct.Value[1]), random) {
		return nil, errs.New(errs.Internal, "the library samples otherwise than the format says")
	}
	return encode(k, c.key, count, from, c.scheme.flat(ct.Value[0]), nil), nil
}

// slots decrypts.
func (c *client) slots(from ciphertext) ([]uint64, error) {
	if from.key != c.key {
		return nil, errs.New(errs.Denied, "this value is encrypted with key %s, not with this key, %s", from.key, c.key)
	}
	ct, err := latticeOf(from)
	if err != nil {
		return nil, err
	}
	out := make([]uint64, 1<<c.scheme.logN)
	return out, c.encoder.Decode(c.decryptor.DecryptNew(ct), out)
}

// keys are the clients of one master secret, created when they are needed.
type keys struct {
	master master
	made   map[*scheme]*client
}

func (k *keys) client(s *scheme) *client {
	if k.made == nil {
		k.made = map[*scheme]*client{}
	}
	if k.made[s] == nil {
		k.made[s] = newClient(k.master, s, map[*scheme]string{sums: "sums", comparisons: "comparisons"}[s])
	}
	return k.made[s]
}

func (k *keys) encryptValue(v int64) ([]byte, error) {
	return k.client(sums).encrypt(valueKind, 1, sumSlots(v))
}

func (k *keys) encryptColumn(values []int64) ([]byte, error) {
	return k.client(comparisons).encrypt(columnKind, uint32(len(values)), columnSlots(values))
}

// decrypt returns the values of a ciphertext as text: an integer, or t and f.
func (k *keys) decrypt(b string) ([]string, error) {
	c, err := parse(b)
	if err != nil {
		return nil, err
	}
	slots, err := k.client(c.kind.scheme()).slots(c)
	if err != nil {
		return nil, err
	}
	var out []string
	ok := false
	switch c.kind {
	case valueKind, sumKind:
		sum, fits := sumOf(slots, c.count)
		out, ok = []string{sum.String()}, fits
	case columnKind:
		var values []int64
		values, ok = columnOf(slots, c.count)
		for _, v := range values {
			out = append(out, strconv.FormatInt(v, 10))
		}
	default:
		var values []bool
		values, ok = resultOf(c.kind, slots, c.count)
		for _, v := range values {
			out = append(out, map[bool]string{true: "t", false: "f"}[v])
		}
	}
	if !ok {
		return nil, errs.New(errs.Corrupt, "this value does not decrypt: it was changed after it was encrypted, or computed wrongly")
	}
	return out, nil
}
