package he

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"math/bits"
	"sync"

	"github.com/tuneinsight/lattigo/v5/core/rlwe"
	"github.com/tuneinsight/lattigo/v5/schemes/bgv"
)

// scheme is a fixed set of parameters. Noise and secret are lattigo's defaults: a Gaussian of deviation 3.2 cut off at 19.2, and
// uniform ternary. The products of the moduli stay under the bounds of the Homomorphic Encryption Standard for 128 bits of
// security: 54 bits of modulus at degree 2048, 109 at 4096.
type scheme struct {
	logN int
	q    []uint64 // the ciphertexts' moduli, primes that are 1 modulo 2^(logN+1), as t is
	t    uint64   // the slots' modulus
	// width is how many bytes a coefficient takes.
	width int
	// params builds lattigo's tables at the first use: a program that does not encrypt has none.
	params func() bgv.Parameters
}

// sums is what he_add and he_sum compute with. After n additions the noise is under n * t * 21, since 20 is above the
// largest coefficient of a fresh ciphertext's noise; that must stay
// under q/2: at MaxAddends 0.6 bits are left in the worst case, and 12 in a usual one.
var sums = newScheme(scheme{logN: sumsLogSize, q: []uint64{0x3ffffffffed001}, t: 0x1006001, width: 7})

const sumsLogSize = 11

// comparisons is what he_lt and he_eq compute with. Slots hold numbers of 32 bits, and a difference of two is 0 modulo t only if it
// is 0. A mask multiplies the noise of a difference by up to t * 2^logN: 13 of 96 bits are left in the worst case.
var comparisons = newScheme(scheme{logN: 12, q: []uint64{0xffffffffc001, 0xfffffffee001}, t: 0x100006001, width: 6})

func newScheme(s scheme) *scheme {
	s.params = sync.OnceValue(func() bgv.Parameters {
		p, err := bgv.NewParametersFromLiteral(bgv.ParametersLiteral{LogN: s.logN, Q: s.q, PlaintextModulus: s.t})
		if err != nil {
			panic(err) // the parameters are constants
		}
		return p
	})
	return &s
}

// coefficients is how many numbers one polynomial has over all moduli.
func (s *scheme) coefficients() int { return len(s.q) << s.logN }

// polynomialBytes is the size of a polynomial in the encoding.
func (s *scheme) polynomialBytes() int { return s.coefficients() * s.width }

// polynomial is the coefficients modulo q[0], then those modulo q[1]: in the NTT's domain, where addition and multiplication
// are by coefficient.
type polynomial []uint64

// seed is what the random half of a fresh ciphertext is made from.
type seed [32]byte

// stream is the bytes of AES-256 in counter mode with the seed as key, from counter 0. It is an io.Reader that never fails.
type stream struct{ cipher.Stream }

func newStream(s seed) stream {
	block, err := aes.NewCipher(s[:])
	if err != nil {
		panic(err) // only for another length
	}
	return stream{cipher.NewCTR(block, make([]byte, aes.BlockSize))}
}

func (s stream) Read(p []byte) (int, error) {
	clear(p)
	s.XORKeyStream(p, p)
	return len(p), nil
}

// uniform fills out with numbers below q: big-endian words of the stream, cut to the length of q, without those that are not below
// it. This is how lattigo's encryptor samples.
func (s stream) uniform(q uint64, out []uint64) {
	var buf [2048]byte
	at, mask := len(buf), uint64(1)<<bits.Len64(q)-1
	for i := 0; i < len(out); {
		if at == len(buf) {
			_, _ = s.Read(buf[:])
			at = 0
		}
		v := binary.BigEndian.Uint64(buf[at:]) & mask
		at += 8
		if v < q {
			out[i] = v
			i++
		}
	}
}

// expand creates the random polynomial of a seed.
func (s *scheme) expand(from seed, p polynomial) {
	random := newStream(from)
	for i, q := range s.q {
		random.uniform(q, p[i<<s.logN:][:1<<s.logN])
	}
}

// lattice returns a ciphertext as lattigo has it: c0 + c1*secret = plaintext/t + noise.
func (s *scheme) lattice(c0, c1 polynomial) *rlwe.Ciphertext {
	params := s.params()
	ct := bgv.NewCiphertext(params, 1, params.MaxLevel())
	for i := range s.q {
		copy(ct.Value[0].Coeffs[i], c0[i<<s.logN:])
		copy(ct.Value[1].Coeffs[i], c1[i<<s.logN:])
	}
	return ct
}
