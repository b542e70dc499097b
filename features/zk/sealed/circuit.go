package sealed

import (
	"sync"

	"github.com/consensys/gnark-crypto/ecc"
	cs "github.com/consensys/gnark/constraint/bn254"
	"github.com/consensys/gnark/frontend"
	"github.com/consensys/gnark/frontend/cs/r1cs"
	"github.com/consensys/gnark/logger"
	"github.com/consensys/gnark/std/math/bits"
	"github.com/consensys/gnark/std/permutation/poseidon2"

	"github.com/miracledb/miracledb/internal/errs"
)

// MaxAmounts is the most amounts of one proof: what fits into maxDomain constraints.
const (
	MaxAmounts = 244
	maxDomain  = 1 << 16
)

// longestSum is the length at which a sum of wires gets a wire of its own. Poseidon2's rounds produce long sums. Cut at this length, they need 7 % more
// constraints and a third of the set-up's time.
const longestSum = 12

// moreBits holds what MaxAmounts amounts can sum to.
const moreBits = amountBits + 8

// circuit is the statement that every proof instantiates: the amounts hidden by Commitments sum to Value, or to at least Value when Exact is
// 0. Changing it invalidates all set-up keys.
type circuit struct {
	Commitments []frontend.Variable `gnark:",public"`
	Value       frontend.Variable   `gnark:",public"`
	Exact       frontend.Variable   `gnark:",public"`
	Context     frontend.Variable   `gnark:",public"`
	Amounts     []frontend.Variable
	Blinds      []frontend.Variable
}

// publicInputs is how many there are for n amounts.
func publicInputs(n int) int { return n + 3 }

func newCircuit(n int) *circuit {
	return &circuit{Commitments: make([]frontend.Variable, n), Amounts: make([]frontend.Variable, n), Blinds: make([]frontend.Variable, n)}
}

// Define implements frontend.Circuit.
func (c *circuit) Define(api frontend.API) error {
	hash, err := poseidon2.NewPoseidon2FromParameters(api, hashWidth, hashFullRounds, hashPartialRounds)
	if err != nil {
		return err
	}
	sum := frontend.Variable(0)
	for i, amount := range c.Amounts {
		// Without its bits an amount could be a field element that wraps around: a negative one.
		bits.ToBinary(api, amount, bits.WithNbDigits(amountBits))
		api.AssertIsEqual(c.Commitments[i], hash.Compress(api.Add(amount, amountTag), c.Blinds[i]))
		sum = api.Add(sum, amount)
	}
	more := api.Sub(sum, c.Value)
	bits.ToBinary(api, more, bits.WithNbDigits(moreBits))
	api.AssertIsBoolean(c.Exact)
	api.AssertIsEqual(api.Mul(c.Exact, more), 0)
	// An input in no constraint could be exchanged in a finished proof.
	api.Mul(c.Context, c.Context)
	return nil
}

// quiet keeps gnark from logging to standard output.
var quiet = sync.OnceFunc(logger.Disable)

// compile returns the constraints for n amounts.
func compile(n int) (*cs.R1CS, error) {
	if n < 1 || n > MaxAmounts {
		return nil, errs.New(errs.Invalid, "a proof is of 1 to %d amounts, not %d", MaxAmounts, n)
	}
	quiet()
	c, err := frontend.Compile(ecc.BN254.ScalarField(), r1cs.NewBuilder, newCircuit(n), frontend.WithCompressThreshold(longestSum))
	if err != nil {
		return nil, err
	}
	return c.(*cs.R1CS), nil
}
