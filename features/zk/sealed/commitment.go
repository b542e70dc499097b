package sealed

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/big"
	"strings"
	"sync"

	"github.com/consensys/gnark-crypto/ecc/bn254/fr"
	"github.com/consensys/gnark-crypto/ecc/bn254/fr/poseidon2"

	"github.com/miracledb/miracledb/internal/errs"
)

// Poseidon2's parameters: a state of two elements, and gnark-crypto's default rounds for BN254. They have no security margin
// (docs/features/zk.md), but stored commitments depend on them.
const (
	hashWidth         = 2
	hashFullRounds    = 6
	hashPartialRounds = 50
)

// amountBits bounds an amount: SQL's bigint without its sign.
const amountBits = 63

// amountTag is added to the amount before hashing, so that a commitment is never the hash of anything else.
var amountTag = new(big.Int).Lsh(new(big.Int).SetBytes([]byte("miracledb amount")), 64)

var permutation = sync.OnceValue(func() *poseidon2.Permutation {
	return poseidon2.NewPermutation(hashWidth, hashFullRounds, hashPartialRounds)
})

// Commitment hides an amount: a field element, big-endian.
type Commitment [fr.Bytes]byte

// Opening is what only the owner of an amount knows.
type Opening struct {
	Commitment Commitment `json:"commitment"`
	Amount     int64      `json:"amount"`
	Blind      Commitment `json:"blind"`
}

// Commit hides an amount behind a new random blind. Errors: Invalid (a negative amount).
func Commit(amount int64) (Opening, error) {
	if amount < 0 {
		return Opening{}, errs.New(errs.Invalid, "an amount is a whole number from 0 on, not %d", amount)
	}
	blind, err := rand.Int(rand.Reader, fr.Modulus())
	if err != nil {
		return Opening{}, err
	}
	o := Opening{Amount: amount}
	blind.FillBytes(o.Blind[:])
	o.Commitment, err = o.commitment()
	return o, err
}

func (o *Opening) commitment() (c Commitment, err error) {
	var left fr.Element
	left.SetBigInt(new(big.Int).Add(amountTag, big.NewInt(o.Amount)))
	b := left.Bytes()
	out, err := permutation().Compress(b[:], o.Blind[:])
	if err != nil {
		return c, errs.New(errs.Invalid, "%s is not a blind", o.Blind)
	}
	return Commitment(out), nil
}

// Check reports whether the opening fits its commitment.
func (o *Opening) Check() error {
	if c, err := o.commitment(); err != nil || c != o.Commitment || o.Amount < 0 {
		return errs.New(errs.Invalid, "the opening of %s does not fit it", o.Commitment)
	}
	return nil
}

// String is the commitment as PostgreSQL writes a bytea.
func (c Commitment) String() string { return `\x` + hex.EncodeToString(c[:]) }

// ParseCommitment reads what String returns; \x may be missing. Errors: Invalid.
func ParseCommitment(s string) (c Commitment, err error) {
	b, err := hex.DecodeString(strings.TrimPrefix(s, `\x`))
	var e fr.Element
	if err != nil || len(b) != len(c) || e.SetBytesCanonical(b) != nil {
		return c, errs.New(errs.Invalid, "%.80q is not a commitment: \\x and 64 hexadecimal digits", s)
	}
	return Commitment(b), nil
}

// MarshalJSON implements json.Marshaler.
func (c Commitment) MarshalJSON() ([]byte, error) { return json.Marshal(c.String()) }

// UnmarshalJSON implements json.Unmarshaler.
func (c *Commitment) UnmarshalJSON(p []byte) error {
	var s string
	if err := json.Unmarshal(p, &s); err != nil {
		return fmt.Errorf("a commitment is a string: %w", err)
	}
	var err error
	*c, err = ParseCommitment(s)
	return err
}
