package rawcipher

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// rawCipher is the last argument of pgcrypto's raw encryption functions: algorithm[-mode][/pad:padding].
type rawCipher struct{ chained, padded bool }

func parseRawCipher(text string) (c rawCipher, _ error) {
	parts := strings.Split(strings.ToLower(text), "/")
	unusable := func(reason string) error {
		return errs.SQL(codes.InvalidParameterValue, "Cannot use \"%s\": %s", text, reason)
	}
	padding := "pkcs"
	for _, option := range parts[1:] {
		name, value, ok := strings.Cut(option, ":")
		switch {
		case option == "":
		case !ok:
			return c, unusable("Badly formatted type")
		case name != "pad":
			return c, unusable("Unknown option")
		default:
			padding = value
		}
	}
	algorithm, mode, hasMode := strings.Cut(parts[0], "-")
	if slices.Contains([]string{"bf", "blowfish", "des", "3des", "des3", "cast5"}, algorithm) {
		return c, errs.SQL(codes.FeatureNotSupported, "cipher algorithm \"%s\" is not supported", algorithm).WithHint("Use aes.")
	}
	isAES := algorithm == "aes" || algorithm == "rijndael"
	isKnownMode := !hasMode || mode == "cbc" || mode == "ecb"
	isKnownPadding := padding == "pkcs" || padding == "none"
	if !isAES || !isKnownMode || !isKnownPadding {
		return c, unusable("No such cipher algorithm")
	}
	return rawCipher{chained: mode != "ecb", padded: padding == "pkcs"}, nil
}

// resized cuts bytes to a length, or fills them up with zeros, as pgcrypto does with keys and initialization vectors.
func resized(s string, length int) []byte {
	b := make([]byte, length)
	copy(b, s)
	return b
}

// apply encrypts or decrypts whole blocks in place.
func (c rawCipher) apply(data []byte, key, iv string, encrypt bool) error {
	// The key is padded with zeros to the next size of AES, 16, 24 or 32 bytes, or is cut to 32.
	block, err := aes.NewCipher(resized(key, min(max((len(key)+7)/8*8, 16), 32)))
	switch {
	case err != nil:
		return err
	case c.chained && encrypt:
		cipher.NewCBCEncrypter(block, resized(iv, aes.BlockSize)).CryptBlocks(data, data)
	case c.chained:
		cipher.NewCBCDecrypter(block, resized(iv, aes.BlockSize)).CryptBlocks(data, data)
	case encrypt:
		for b := range slices.Chunk(data, aes.BlockSize) {
			block.Encrypt(b, b)
		}
	default:
		for b := range slices.Chunk(data, aes.BlockSize) {
			block.Decrypt(b, b)
		}
	}
	return nil
}

// Func returns encrypt, decrypt, encrypt_iv or decrypt_iv, whose arguments are (data, key [, iv], type).
func Func(name string) func([]row.Value) (row.Value, error) {
	encrypt, failure := strings.HasPrefix(name, "encrypt"), "Decryption failed"
	if encrypt {
		failure = "Encryption failed"
	}
	return func(args []row.Value) (row.Value, error) {
		c, err := parseRawCipher(args[len(args)-1].Str())
		if err != nil {
			return row.Null, err
		}
		data, iv := []byte(args[0].Str()), ""
		if len(args) == 4 {
			iv = args[2].Str()
		}
		if n := aes.BlockSize - len(data)%aes.BlockSize; encrypt && c.padded {
			data = append(data, bytes.Repeat([]byte{byte(n)}, n)...)
		}
		ok := len(data)%aes.BlockSize == 0 && c.apply(data, args[1].Str(), iv, encrypt) == nil
		if ok && !encrypt && c.padded {
			data, ok = removePadding(data)
		}
		if !ok {
			return row.Null, errs.SQL(codes.ExternalRoutineInvocationException, "%s error: %s", name, failure)
		}
		return row.NewBytes(data), nil
	}
}

// removePadding removes the padding of PKCS #7, and reports whether it is valid.
func removePadding(data []byte) ([]byte, bool) {
	if len(data) == 0 {
		return nil, false
	}
	last := data[len(data)-1:]
	if n := int(last[0]); n >= 1 && n <= aes.BlockSize {
		return bytes.CutSuffix(data, bytes.Repeat(last, n))
	}
	return nil, false
}
