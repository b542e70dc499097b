package expr

import (
	"crypto/hmac"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"hash"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr/rawcipher"
)

// IsExtension reports whether the functions of one of PostgreSQL's extensions are built in, so that CREATE EXTENSION has nothing to do.
// pgcrypto is here without crypt(), gen_salt() and its PGP functions.
func IsExtension(name string) bool {
	switch name {
	case "plpgsql", "uuid-ossp", "pgcrypto", "pg_stat_statements":
		return true
	case "unaccent":
		return HasFunction("unaccent")
	}
	return false
}

// InExtension reports whether a built-in function belongs to one of those extensions, which PostgreSQL installs in any schema.
func InExtension(name string) bool {
	others := []string{"unaccent", "digest", "hmac", "gen_random_bytes", "gen_random_uuid", "encrypt", "decrypt", "encrypt_iv", "decrypt_iv"}
	makesUUID := strings.HasPrefix(name, "uuid_generate_") || strings.HasPrefix(name, "uuid_ns_") || name == "uuid_nil"
	return (makesUUID || slices.Contains(others, name)) && HasFunction(name)
}

var digests = map[string]func() hash.Hash{"md5": md5.New, "sha1": sha1.New, "sha224": sha256.New224, "sha256": sha256.New, "sha384": sha512.New384, "sha512": sha512.New}

func newDigest(name string) (func() hash.Hash, error) {
	h := digests[strings.ToLower(name)]
	if h == nil {
		return nil, errs.SQL(codes.InvalidParameterValue, "Cannot use \"%s\": No such hash algorithm", name)
	}
	return h, nil
}

func digest(data, name row.Value) (row.Value, error) {
	h, err := newDigest(name.Str())
	if err != nil {
		return row.Null, err
	}
	d := h()
	d.Write([]byte(data.Str()))
	return row.NewBytes(d.Sum(nil)), nil
}

func authenticate(args []row.Value) (row.Value, error) {
	h, err := newDigest(args[2].Str())
	if err != nil {
		return row.Null, err
	}
	d := hmac.New(h, []byte(args[1].Str()))
	d.Write([]byte(args[0].Str()))
	return row.NewBytes(d.Sum(nil)), nil
}

func randomBytes(n row.Value) (row.Value, error) {
	if n.Int() < 1 || n.Int() > 1024 {
		return row.Null, errs.SQL(codes.ExternalRoutineInvocationException, "Length not in range")
	}
	b := make([]byte, n.Int())
	if _, err := rand.Read(b); err != nil {
		return row.Null, fmt.Errorf("gen_random_bytes: %w", err)
	}
	return row.NewBytes(b), nil
}

// timeUUID is a version 1 UUID; multicast gives it a random node, which tells nothing of the machine.
func timeUUID(multicast bool) func([]row.Value) (row.Value, error) {
	return func([]row.Value) (row.Value, error) {
		u, err := uuid.NewUUID()
		if err != nil {
			return row.Null, fmt.Errorf("uuid_generate_v1: %w", err)
		}
		if multicast {
			if _, err := rand.Read(u[10:]); err != nil {
				return row.Null, fmt.Errorf("uuid_generate_v1mc: %w", err)
			}
			u[10] |= 3 // multicast and local: no network card has such an address
		}
		return row.NewUUID(u), nil
	}
}

// namedUUID is a UUID of versions 3 and 5: a hash of a name within a namespace.
func namedUUID(make func(uuid.UUID, []byte) uuid.UUID) binaryFunc {
	return func(space, name row.Value) (row.Value, error) {
		return row.NewUUID(make(uuid.UUID([]byte(space.Str())), []byte(name.Str()))), nil
	}
}

// extensionFuncs are of uuid-ossp and pgcrypto.
var extensionFuncs = []def{
	{"uuid_nil() uuid", 0, constant(row.NewUUID(uuid.Nil))},
	{"uuid_ns_dns() uuid", 0, constant(row.NewUUID(uuid.NameSpaceDNS))},
	{"uuid_ns_url() uuid", 0, constant(row.NewUUID(uuid.NameSpaceURL))},
	{"uuid_ns_oid() uuid", 0, constant(row.NewUUID(uuid.NameSpaceOID))},
	{"uuid_ns_x500() uuid", 0, constant(row.NewUUID(uuid.NameSpaceX500))},
	{"uuid_generate_v1() uuid", volatile, timeUUID(false)},
	{"uuid_generate_v1mc() uuid", volatile, timeUUID(true)},
	{"uuid_generate_v3(uuid,text) uuid", 0, namedUUID(uuid.NewMD5)},
	{"uuid_generate_v4() uuid", volatile, randomUUID},
	{"uuid_generate_v5(uuid,text) uuid", 0, namedUUID(uuid.NewSHA1)},
	{"digest(text,text) bytea", 0, digest},
	{"digest(bytea,text) bytea", 0, digest},
	{"hmac(text,text,text) bytea", 0, authenticate},
	{"hmac(bytea,bytea,text) bytea", 0, authenticate},
	{"gen_random_bytes(int4) bytea", volatile, randomBytes},
}

// cipherFuncs belong to pgcrypto too. They are a separate list, because inserting them into extensionFuncs would shift the OIDs of all
// later functions.
var cipherFuncs = []def{
	{"encrypt(bytea,bytea,text) bytea", 0, rawcipher.Func("encrypt")},
	{"decrypt(bytea,bytea,text) bytea", 0, rawcipher.Func("decrypt")},
	{"encrypt_iv(bytea,bytea,bytea,text) bytea", 0, rawcipher.Func("encrypt_iv")},
	{"decrypt_iv(bytea,bytea,bytea,text) bytea", 0, rawcipher.Func("decrypt_iv")},
}
