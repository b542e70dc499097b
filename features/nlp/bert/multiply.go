package bert

/*
#cgo CFLAGS: -O2
#include <stddef.h>

typedef float lanes __attribute__((vector_size(32), aligned(4)));

static inline float total(const lanes *v) {
	float sum = 0;
	for (int i = 0; i < 8; i++) sum += (*v)[i];
	return sum;
}

// Four rows of x meet each row of w at a time. k is a multiple of 8.
#if defined(__x86_64__) && defined(__GLIBC__)
__attribute__((target_clones("fma", "default")))
#endif
static void multiply(float *out, const float *x, const float *w, const float *bias, size_t rows, size_t columns, size_t k) {
	for (size_t j = 0; j < columns; j++) {
		const lanes *b = (const lanes *)(w + j * k);
		for (size_t i = 0; i < rows; i += 4) {
			const lanes *a[4];
			for (size_t r = 0; r < 4; r++) a[r] = (const lanes *)(x + (i + r < rows ? i + r : i) * k);
			lanes s0 = {0}, s1 = {0}, s2 = {0}, s3 = {0};
			for (size_t p = 0; p < k / 8; p++) {
				s0 += a[0][p] * b[p], s1 += a[1][p] * b[p], s2 += a[2][p] * b[p], s3 += a[3][p] * b[p];
			}
			lanes sums[4] = {s0, s1, s2, s3};
			for (size_t r = 0; r < 4 && i + r < rows; r++) out[(i + r) * columns + j] = total(&sums[r]) + bias[j];
		}
	}
}

static void run(float *out, const float *x, const float *w, const float *bias, size_t rows, size_t columns, size_t k) {
	multiply(out, x, w, bias, rows, columns, k);
}
*/
import "C"

// lanes divides the width of every matrix.
const lanes = 8

// linear is a layer of weights, one row for each output. A layer normalization has one row.
type linear struct{ weight, bias []float32 }

// apply multiplies each row of x with the weights, and adds the bias.
func (l linear) apply(x []float32) []float32 {
	columns := len(l.bias)
	k := len(l.weight) / columns
	out := make([]float32, len(x)/k*columns)
	C.run((*C.float)(&out[0]), (*C.float)(&x[0]), (*C.float)(&l.weight[0]), (*C.float)(&l.bias[0]), C.size_t(len(x)/k), C.size_t(columns), C.size_t(k))
	return out
}
