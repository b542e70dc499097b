package sealed

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/consensys/gnark-crypto/ecc"
	groth16 "github.com/consensys/gnark/backend/groth16/bn254"
	"github.com/consensys/gnark/backend/groth16/bn254/mpcsetup"
	cs "github.com/consensys/gnark/constraint/bn254"

	"github.com/miracledb/miracledb/internal/errs"
)

// A Ceremony creates the keys for proofs over a given number of amounts. Each participant adds a secret in each of two phases: the first
// depends only on the circuit's size, the second on the circuit. Each contribution is checked against the previous one, so participants need
// to trust only themselves.
type Ceremony struct {
	amounts int
	system  *cs.R1CS
	domain  uint64
}

// NewCeremony starts or resumes the ceremony for a number of amounts.
func NewCeremony(amounts int) (*Ceremony, error) {
	system, err := compile(amounts)
	if err != nil {
		return nil, err
	}
	return &Ceremony{amounts, system, ecc.NextPowerOfTwo(uint64(system.GetNbConstraints()))}, nil
}

// updateSize is the bytes of the proof that a contributor knows their secret.
const updateSize = g1Size + g2Size

// First adds a secret to the last contribution of the first phase; nil: to nothing.
func (c *Ceremony) First(last []byte) ([]byte, error) {
	p := mpcsetup.NewPhase1(c.domain)
	if last != nil {
		var err error
		if p, err = c.readFirst(last); err != nil {
			return nil, err
		}
	}
	p.Contribute()
	return write(p)
}

// Second adds a secret to the last contribution of the second phase. The first contributor passes nil, and checks the first phase.
func (c *Ceremony) Second(first [][]byte, last []byte) ([]byte, error) {
	p := new(mpcsetup.Phase2)
	if last != nil {
		if err := c.readSecond(p, last); err != nil {
			return nil, err
		}
	} else {
		commons, err := c.sealFirst(first)
		if err != nil {
			return nil, err
		}
		p.Initialize(c.system, &commons)
	}
	p.Contribute()
	return write(p)
}

// Finish checks every contribution of both phases and returns the keys, which are the same for everybody.
func (c *Ceremony) Finish(first, second [][]byte) (*ProvingKey, *VerifyingKey, error) {
	if len(first) < 2 || len(second) < 2 {
		return nil, nil, errs.New(errs.Invalid, "the phases have %d and %d contributions: each needs two at least", len(first), len(second)).
			WithHint("A single contributor could prove false sums.")
	}
	commons, err := c.sealFirst(first)
	if err != nil {
		return nil, nil, err
	}
	phase := make([]*mpcsetup.Phase2, len(second))
	for i, b := range second {
		phase[i] = new(mpcsetup.Phase2)
		if err := c.readSecond(phase[i], b); err != nil {
			return nil, nil, errs.New(errs.Invalid, "contribution %d of the second phase: %w", i+1, err)
		}
	}
	pk, vk, err := mpcsetup.VerifyPhase2(c.system, &commons, nil, phase...)
	if err != nil {
		return nil, nil, errs.New(errs.Invalid, "a contribution of the second phase is false: %w", err)
	}
	return &ProvingKey{c.amounts, *pk.(*groth16.ProvingKey)}, &VerifyingKey{c.amounts, *vk.(*groth16.VerifyingKey)}, nil
}

// sealFirst checks the first phase. No beacon is added at its end: KMSV21 (Snarky Ceremonies) proves that none is needed.
func (c *Ceremony) sealFirst(first [][]byte) (mpcsetup.SrsCommons, error) {
	phase := make([]*mpcsetup.Phase1, len(first))
	var err error
	for i, b := range first {
		if phase[i], err = c.readFirst(b); err != nil {
			return mpcsetup.SrsCommons{}, errs.New(errs.Invalid, "contribution %d of the first phase: %w", i+1, err)
		}
	}
	commons, err := mpcsetup.VerifyPhase1(c.domain, nil, phase...)
	if err != nil {
		return commons, errs.New(errs.Invalid, "a contribution of the first phase is false: %w", err)
	}
	return commons, nil
}

func write(p io.WriterTo) ([]byte, error) {
	var b bytes.Buffer
	_, err := p.WriteTo(&b)
	return b.Bytes(), err
}

// challengeSize is the size of the previous contribution's hash, including its length byte.
const challengeSize = 1 + 32

// readFirst reads a contribution of the first phase. Its size is known, and held against the bytes before gnark takes memory for what they say.
func (c *Ceremony) readFirst(b []byte) (*mpcsetup.Phase1, error) {
	const at = 3 * updateSize
	n := int(c.domain)
	size := at + 8 + g2Size + (2*n-2)*g1Size + (n-1)*g2Size + 2*n*g1Size + challengeSize
	if len(b) != size || binary.BigEndian.Uint64(b[at:]) != c.domain || b[size-challengeSize] != challengeSize-1 {
		return nil, errs.New(errs.Invalid, "this is not a contribution to the first phase for %d amounts, or it was cut short", c.amounts)
	}
	p := new(mpcsetup.Phase1)
	return p, readPoints(p, b)
}

// readSecond reads a contribution of the second phase, as readFirst does.
func (c *Ceremony) readSecond(p *mpcsetup.Phase2, b []byte) error {
	be := binary.BigEndian
	internal, secret, _ := c.system.GetNbVariables()
	private, powers := internal+secret, int(c.domain)-1
	const atPrivate = 2 + g1Size
	atPowers := atPrivate + 4 + private*g1Size
	size := atPowers + 4 + powers*g1Size + g2Size + updateSize + challengeSize
	if len(b) != size || be.Uint16(b) != 0 || be.Uint32(b[atPrivate:]) != uint32(private) || be.Uint32(b[atPowers:]) != uint32(powers) ||
		b[size-challengeSize] != challengeSize-1 {
		return errs.New(errs.Invalid, "this is not a contribution to the second phase for %d amounts, or it was cut short", c.amounts)
	}
	return readPoints(p, b)
}

func readPoints(p io.ReaderFrom, b []byte) error {
	if n, err := p.ReadFrom(bytes.NewReader(b)); err != nil || n != int64(len(b)) {
		return errs.New(errs.Invalid, "a contribution's bytes are not points of the curve: %w", err)
	}
	return nil
}
