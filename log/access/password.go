package access

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
)

// Password is what is kept of a password: a credential for each mechanism by which it may be proven.
type Password map[Mechanism]Credential

// maxPassword is the length in bytes that fits into the login of every protocol.
const maxPassword = 2048

var md5Secret = regexp.MustCompile(`^md5[0-9a-f]{32}$`)

// NewPassword makes the credentials of a password, which takes milliseconds. A text that is a credential already, as pg_dumpall
// writes them, is taken as such. Errors: Invalid.
func NewPassword(text string) (Password, error) {
	if c, ok := parseVerifier(text); ok {
		if c.Iterations > maxForeignIterations || len(c.Salt) > maxSalt {
			return nil, errs.New(errs.Invalid, "a SCRAM secret may have at most %d iterations and %d bytes of salt: set the password itself", maxForeignIterations, maxSalt)
		}
		return Password{c.Mechanism(): c}, nil
	}
	if err := CheckPassword(text); err != nil {
		return nil, err
	}
	p, prepared := Password{}, Prepare(text)
	for _, m := range []Mechanism{ScramSHA256, ScramSHA512} {
		c, err := NewCredential(m, prepared, DefaultIterations)
		if err != nil {
			return nil, err
		}
		if prepared != text {
			salted, err := saltPassword(m, text, c.Salt, c.Iterations)
			if err != nil {
				return nil, err
			}
			c.Unprepared = new(keysOf(m, salted))
		}
		p[m] = c
	}
	return p, nil
}

// CheckPassword refuses a password with which some protocol could not log in, and a stored secret in place of one. Errors: Invalid.
func CheckPassword(text string) error {
	_, verifier := parseVerifier(text)
	switch {
	case text == "":
		return errs.New(errs.Invalid, "a password must not be empty")
	case len(text) > maxPassword || strings.Contains(text, "\x00"):
		return errs.New(errs.Invalid, "a password must have at most %d bytes, and no NUL", maxPassword)
	case md5Secret.MatchString(text):
		return errs.New(errs.Invalid, "MD5 secrets are not supported: set the password itself, or a SCRAM-SHA-256 secret")
	case verifier:
		return errs.New(errs.Invalid, "this is a SCRAM secret and not a password: set it with ALTER ROLE")
	}
	return nil
}

// Main is the credential that stands for the password in the catalogs.
func (p Password) Main() *Credential {
	c, ok := p[ScramSHA256]
	if !ok {
		c = p[ScramSHA512]
	}
	return &c
}

// Verifier is the credential as PostgreSQL spells it in pg_authid: SCRAM-SHA-256$ITERATIONS:SALT$STORED_KEY:SERVER_KEY.
func (c Credential) Verifier() string {
	b := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("%s$%d:%s$%s:%s", c.Mechanism(), c.Iterations, b(c.Salt), b(c.StoredKey), b(c.ServerKey))
}

// parseVerifier reads what Verifier returns.
func parseVerifier(text string) (c Credential, ok bool) {
	parts := strings.Split(text, "$")
	if len(parts) != 3 {
		return c, false
	}
	iterations, salt, _ := strings.Cut(parts[1], ":")
	stored, server, _ := strings.Cut(parts[2], ":")
	var faults [4]error
	c.Iterations, faults[0] = strconv.Atoi(iterations)
	c.Salt, faults[1] = base64.StdEncoding.DecodeString(salt)
	c.StoredKey, faults[2] = base64.StdEncoding.DecodeString(stored)
	c.ServerKey, faults[3] = base64.StdEncoding.DecodeString(server)
	size := c.Mechanism().hash()().Size()
	isDecoded := faults == [4]error{}
	hasWholeKeys := len(c.StoredKey) == size && len(c.ServerKey) == size
	return c, isDecoded && hasWholeKeys && parts[0] == string(c.Mechanism()) && c.Iterations > 0 && len(c.Salt) > 0
}

// maxForeignIterations bounds the iterations of an imported credential, because the server computes them for each PLAIN or HTTP login.
const maxForeignIterations = 100_000
