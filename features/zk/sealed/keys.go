package sealed

import (
	"bytes"
	"encoding/binary"
	"encoding/json"

	"github.com/consensys/gnark-crypto/ecc"
	groth16 "github.com/consensys/gnark/backend/groth16/bn254"
	cs "github.com/consensys/gnark/constraint/bn254"

	"github.com/miracledb/miracledb/internal/errs"
)

// Sizes of points as gnark writes them, compressed.
const (
	g1Size = 32
	g2Size = 64
)

// VerifyingKey checks proofs of up to Amounts amounts. Everybody may have it.
type VerifyingKey struct {
	Amounts int
	key     groth16.VerifyingKey
}

// verifyingFile is a VerifyingKey as JSON.
type verifyingFile struct {
	Amounts int    `json:"amounts"`
	Key     []byte `json:"key"`
}

// MarshalJSON implements json.Marshaler.
func (k *VerifyingKey) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	if _, err := k.key.WriteTo(&b); err != nil {
		return nil, err
	}
	return json.Marshal(verifyingFile{k.Amounts, b.Bytes()})
}

// UnmarshalJSON implements json.Unmarshaler.
func (k *VerifyingKey) UnmarshalJSON(p []byte) error {
	var f verifyingFile
	if err := json.Unmarshal(p, &f); err != nil {
		return err
	}
	// α β β γ δ δ, the number of public inputs and one, a point for each, and twice the number of commitments (0).
	const head = 3*g1Size + 3*g2Size
	inputs := publicInputs(f.Amounts) + 1
	switch {
	case f.Amounts < 1 || f.Amounts > MaxAmounts, len(f.Key) != head+4+inputs*g1Size+8,
		binary.BigEndian.Uint32(f.Key[head:]) != uint32(inputs), !bytes.Equal(f.Key[len(f.Key)-8:], make([]byte, 8)):
		return errs.New(errs.Invalid, "this is not a verifying key for %d amounts", f.Amounts)
	}
	quiet()
	k.Amounts = f.Amounts
	if n, err := k.key.ReadFrom(bytes.NewReader(f.Key)); err != nil || n != int64(len(f.Key)) {
		return errs.New(errs.Invalid, "the verifying key's bytes are not points of the curve: %w", err)
	}
	return nil
}

// ProvingKey creates proofs of up to so many amounts. It holds no secret.
type ProvingKey struct {
	amounts int
	key     groth16.ProvingKey
}

// provingMagic begins a proving key's file; the number of amounts (4 bytes, big-endian) and gnark's bytes follow.
const provingMagic = "MDBZKPK1"

// MarshalBinary implements encoding.BinaryMarshaler.
func (k *ProvingKey) MarshalBinary() ([]byte, error) {
	var b bytes.Buffer
	b.WriteString(provingMagic)
	_ = binary.Write(&b, binary.BigEndian, uint32(k.amounts)) // a Buffer takes everything
	_, err := k.key.WriteTo(&b)
	return b.Bytes(), err
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (k *ProvingKey) UnmarshalBinary(p []byte) error {
	notOne := errs.New(errs.Invalid, "this is not a proving key, or a damaged one")
	body, ok := bytes.CutPrefix(p, []byte(provingMagic))
	if !ok || len(body) < 4 {
		return notOne
	}
	amounts := binary.BigEndian.Uint32(body)
	if amounts < 1 || amounts > MaxAmounts || !provingLengths(body[4:]) {
		return notOne
	}
	quiet()
	k.amounts = int(amounts)
	if _, err := k.key.ReadFrom(bytes.NewReader(body[4:])); err != nil {
		return errs.New(errs.Invalid, "the proving key's bytes are not points of the curve: %w", err)
	}
	return nil
}

// fits reports whether the key is for these constraints: gnark's prover takes every index in it for granted.
func (k *ProvingKey) fits(system *cs.R1CS) bool {
	internal, secret, public := system.GetNbVariables()
	wires, key := internal+secret+public, &k.key
	finite := func(infinity []bool, claimed uint64) int {
		n := 0
		for _, at := range infinity {
			if !at {
				n++
			}
		}
		if len(infinity) != wires || claimed != uint64(wires-n) {
			return -1
		}
		return n
	}
	b := finite(key.InfinityB, key.NbInfinityB)
	domain := ecc.NextPowerOfTwo(uint64(system.GetNbConstraints()))
	return key.Domain.Cardinality == domain && len(key.G1.Z) == int(domain)-1 && len(key.G1.K) == internal+secret &&
		len(key.G1.A) == finite(key.InfinityA, key.NbInfinityA) && len(key.G1.B) == b && len(key.G2.B) == b
}

// provingLengths checks every length in a proving key against the bytes that are there, since gnark takes memory for what it reads.
func provingLengths(p []byte) bool {
	be := binary.BigEndian
	skip := func(n uint64) bool {
		if n > uint64(len(p)) {
			return false
		}
		p = p[n:]
		return true
	}
	points := func(size uint64) bool {
		return len(p) >= 4 && skip(4+uint64(be.Uint32(p))*size)
	}
	const domain = 8 + 5*32 + 1
	if len(p) < 8 || be.Uint64(p) > maxDomain || !skip(domain+3*g1Size) {
		return false
	}
	for range 4 { // A, B, Z, K
		if !points(g1Size) {
			return false
		}
	}
	if !skip(2*g2Size) || !points(g2Size) || len(p) < 3*8 {
		return false
	}
	wires := be.Uint64(p)
	_ = skip(3 * 8)
	return wires <= uint64(len(p)) && skip(uint64(len(p))-4) && be.Uint32(p) == 0
}
