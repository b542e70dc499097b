package bert

import (
	"math"
	"slices"
)

// maxTokens bounds one pass, whose cost grows with the square of its length.
const maxTokens = 256

// Window returns how many of the words fit one pass, at least one. If not all do, it ends with a sentence where it can.
func (m *Model) Window(text string, words []Word) int {
	room, sentence := min(maxTokens, len(m.positions)/m.width)-2, 0
	for i, w := range words {
		if room -= len(w.pieces); room < 0 {
			if sentence > 0 {
				return sentence
			}
			return max(i, 1)
		}
		if sign := text[w.From:w.To]; sign == "." || sign == "?" || sign == "!" {
			sentence = i + 1
		}
	}
	return len(words)
}

// Classify returns the probabilities of the labels for the words of one Window: a row for each word if the model is PerToken, else one row.
// It calls check before each layer, and ends with its error.
func (m *Model) Classify(words []Word, check func() error) ([][]float32, error) {
	ids, firsts, room := []int{m.vocabulary["[CLS]"]}, make([]int, len(words)), len(m.positions)/m.width-1
	for i, w := range words {
		firsts[i] = len(ids)
		ids = append(ids, w.pieces[:min(len(w.pieces), room-len(ids))]...)
	}
	x := m.embed(append(ids, m.vocabulary["[SEP]"]))
	for _, l := range m.layers {
		if err := check(); err != nil {
			return nil, err
		}
		x = m.normalize(l.attended.apply(m.attend(l.query.apply(x), l.key.apply(x), l.value.apply(x))), x, l.attendedNorm)
		up := l.up.apply(x)
		for i, v := range up {
			up[i] = v * float32(1+math.Erf(float64(v)/math.Sqrt2)) / 2
		}
		x = m.normalize(l.down.apply(up), x, l.norm)
	}
	if !m.PerToken {
		x, firsts = m.pool.apply(x[:m.width]), []int{0}
		for i, v := range x {
			x[i] = max(v, 0)
			if m.segment != nil { // BERT pools with tanh, DistilBERT with ReLU
				x[i] = float32(math.Tanh(float64(v)))
			}
		}
	}
	logits, n := m.class.apply(x), len(m.Labels)
	out := make([][]float32, len(firsts))
	for i, token := range firsts {
		out[i] = softmax(logits[token*n : (token+1)*n])
	}
	return out, nil
}

func (m *Model) embed(ids []int) []float32 {
	x := make([]float32, 0, len(ids)*m.width)
	for _, id := range ids {
		x = append(x, m.words[id*m.width:(id+1)*m.width]...)
	}
	for i := 0; m.segment != nil && i < len(x); i++ {
		x[i] += m.segment[i%m.width]
	}
	return m.normalize(x, m.positions, m.norm)
}

// normalize adds residual to x, and gives each row the mean and deviation of a layer, in place.
func (m *Model) normalize(x, residual []float32, l linear) []float32 {
	for at := 0; at < len(x); at += m.width {
		row, sum, squares := x[at:at+m.width], 0.0, 0.0
		for i := range row {
			row[i] += residual[at+i]
			sum, squares = sum+float64(row[i]), squares+float64(row[i])*float64(row[i])
		}
		mean := sum / float64(m.width)
		scale := 1 / math.Sqrt(max(squares/float64(m.width)-mean*mean, 0)+m.epsilon)
		for i, v := range row {
			row[i] = float32((float64(v)-mean)*scale)*l.weight[i] + l.bias[i]
		}
	}
	return x
}

// attend is scaled dot-product attention, for each head.
func (m *Model) attend(query, key, value []float32) []float32 {
	size, out, weights := m.width/m.heads, make([]float32, len(query)), make([]float32, len(query)/m.width)
	scale := float32(1 / math.Sqrt(float64(size)))
	for at := 0; at < len(query); at += size {
		q, o, head := query[at:at+size], out[at:at+size], at%m.width
		for j := range weights {
			dot := float32(0)
			for i, k := range key[j*m.width+head:][:len(q)] {
				dot += q[i] * k
			}
			weights[j] = dot * scale
		}
		for j, w := range softmax(weights) {
			for i, v := range value[j*m.width+head:][:len(o)] {
				o[i] += w * v
			}
		}
	}
	return out
}

// softmax works in place.
func softmax(x []float32) []float32 {
	most, sum := slices.Max(x), float32(0)
	for i, v := range x {
		x[i] = float32(math.Exp(float64(v - most)))
		sum += x[i]
	}
	for i := range x {
		x[i] /= sum
	}
	return x
}
