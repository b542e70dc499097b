package sealed

import (
	"bytes"
	"crypto/sha256"
	"math/big"

	"github.com/consensys/gnark-crypto/ecc"
	"github.com/consensys/gnark-crypto/ecc/bn254/fr"
	groth16 "github.com/consensys/gnark/backend/groth16/bn254"
	"github.com/consensys/gnark/frontend"

	"github.com/miracledb/miracledb/internal/errs"
)

// Claim is a statement about the amounts that some commitments hide.
type Claim struct {
	Commitments []Commitment
	// Value is their sum; with AtLeast, a bound that the sum reaches.
	Value   *big.Int
	AtLeast bool
	// Context is whatever else the proof is to be good for alone.
	Context []byte
}

// proofSize is that of a Groth16 proof without commitments of its own: Ar, Bs, Krs, their number (0) and an unused point.
const proofSize = 32 + 64 + 32 + 4 + 32

// inputs are the public inputs for n amounts in the circuit's order: places that are left are filled with the commitment to nothing.
func (c *Claim) inputs(n int) (fr.Vector, error) {
	if len(c.Commitments) == 0 || len(c.Commitments) > n {
		return nil, errs.New(errs.Invalid, "the set-up is for 1 to %d amounts, the claim is about %d", n, len(c.Commitments))
	}
	if c.Value == nil || c.Value.Sign() < 0 || c.Value.BitLen() > moreBits {
		return nil, errs.New(errs.Invalid, "%v is not a sum of amounts", c.Value)
	}
	in := make(fr.Vector, 0, publicInputs(n))
	add := func(b []byte) { in = append(in, *new(fr.Element).SetBytes(b)) }
	seen := map[Commitment]bool{}
	for _, one := range c.Commitments {
		if seen[one] {
			return nil, errs.New(errs.Invalid, "the commitment %s appears twice", one)
		}
		seen[one] = true
		add(one[:])
	}
	nothing, err := new(Opening).commitment()
	if err != nil {
		return nil, err
	}
	for len(in) < n {
		add(nothing[:])
	}
	add(c.Value.Bytes())
	exact := fr.One()
	if c.AtLeast {
		exact.SetZero()
	}
	in = append(in, exact)
	context := sha256.Sum256(c.Context)
	add(context[:fr.Bytes-1]) // 248 bits: below the field's modulus
	return in, nil
}

// Prove proves a claim by the openings of its commitments, in their order. Errors: Invalid (the claim is false).
func (k *ProvingKey) Prove(c *Claim, openings []Opening) ([]byte, error) {
	in, err := c.inputs(k.amounts)
	if err != nil {
		return nil, err
	}
	sum := new(big.Int)
	a := newCircuit(k.amounts)
	for i := range a.Amounts {
		o := Opening{}
		if i < len(openings) {
			o = openings[i]
			if err := o.Check(); err != nil {
				return nil, err
			}
		}
		sum.Add(sum, big.NewInt(o.Amount))
		a.Commitments[i], a.Amounts[i], a.Blinds[i] = in[i], o.Amount, o.Blind[:]
	}
	if len(openings) != len(c.Commitments) {
		return nil, errs.New(errs.Invalid, "there are %d openings of %d commitments", len(openings), len(c.Commitments))
	}
	switch cmp := sum.Cmp(c.Value); {
	case c.AtLeast && cmp < 0:
		return nil, errs.New(errs.Invalid, "the amounts sum to less than %v", c.Value)
	case !c.AtLeast && cmp != 0:
		return nil, errs.New(errs.Invalid, "the amounts do not sum to %v", c.Value)
	}
	a.Value, a.Exact, a.Context = in[k.amounts], in[k.amounts+1], in[k.amounts+2]
	return k.prove(a)
}

// prove creates the proof of an assignment; it fails when that breaks a constraint.
func (k *ProvingKey) prove(a *circuit) ([]byte, error) {
	system, err := compile(k.amounts)
	if err != nil {
		return nil, err
	}
	if !k.fits(system) {
		return nil, errs.New(errs.Invalid, "the proving key is not for %d amounts, or it is damaged", k.amounts)
	}
	w, err := frontend.NewWitness(a, ecc.BN254.ScalarField())
	if err != nil {
		return nil, err
	}
	p, err := groth16.Prove(system, &k.key, w)
	if err != nil {
		return nil, errs.New(errs.Invalid, "the claim cannot be proven: %w", err)
	}
	var out bytes.Buffer
	if _, err := p.WriteTo(&out); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

// Verify checks the proof of a claim. Errors: Invalid.
func (k *VerifyingKey) Verify(c *Claim, proof []byte) error {
	in, err := c.inputs(k.Amounts)
	if err != nil {
		return err
	}
	// gnark takes memory for as many commitments as the bytes say.
	if len(proof) != proofSize || !bytes.Equal(proof[128:132], make([]byte, 4)) {
		return errs.New(errs.Invalid, "a proof must have %d bytes and no embedded commitments", proofSize)
	}
	quiet()
	var p groth16.Proof
	if n, err := p.ReadFrom(bytes.NewReader(proof)); err != nil || n != proofSize {
		return errs.New(errs.Invalid, "the proof's bytes are not points of the curve: %w", err)
	}
	if err := groth16.Verify(&p, &k.key, in); err != nil {
		return errs.New(errs.Invalid, "the proof does not prove the claim: %w", err)
	}
	return nil
}
