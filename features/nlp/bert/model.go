package bert

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Model is a classifier of texts or of their tokens. Goroutines may share it.
type Model struct {
	// Labels are the names of the classes.
	Labels []string
	// PerToken is set if each token has a class, and not the text.
	PerToken bool

	vocabulary        map[string]int
	lower             bool
	width, heads      int
	epsilon           float64
	words, positions  []float32
	segment           []float32 // DistilBERT has none
	norm, pool, class linear
	layers            []layer
}

type layer struct{ query, key, value, attended, attendedNorm, up, down, norm linear }

// config has the fields of both kinds of models.
type config struct {
	Type          string `json:"model_type"`
	Architectures []string
	Labels        map[int]string `json:"id2label"`
	Activation    string
	HiddenAct     string `json:"hidden_act"`
	Positions     string `json:"position_embedding_type"`
	Dim           int
	HiddenSize    int     `json:"hidden_size"`
	NHeads        int     `json:"n_heads"`
	Heads         int     `json:"num_attention_heads"`
	NLayers       int     `json:"n_layers"`
	Layers        int     `json:"num_hidden_layers"`
	Epsilon       float64 `json:"layer_norm_eps"`
}

// layerNames are the prefix of a layer's tensors, and their names in the order of the fields of layer.
var layerNames = map[string][]string{
	"bert": {"encoder", "attention.self.query", "attention.self.key", "attention.self.value", "attention.output.dense", "attention.output.LayerNorm",
		"intermediate.dense", "output.dense", "output.LayerNorm"},
	"distilbert": {"transformer", "attention.q_lin", "attention.k_lin", "attention.v_lin", "attention.out_lin", "sa_layer_norm", "ffn.lin1", "ffn.lin2", "output_layer_norm"},
}

func readJSON(folder, name string, into any) error {
	data, err := os.ReadFile(filepath.Join(folder, name))
	if err == nil {
		err = json.Unmarshal(data, into)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// Open reads the model in a folder.
func Open(folder string) (*Model, error) {
	var c config
	if err := readJSON(folder, "config.json", &c); err != nil {
		return nil, err
	}
	architecture := strings.Join(c.Architectures, " ")
	m := &Model{PerToken: strings.HasSuffix(architecture, "ForTokenClassification"), width: cmp.Or(c.Dim, c.HiddenSize), heads: cmp.Or(c.NHeads, c.Heads),
		epsilon: cmp.Or(c.Epsilon, 1e-12)}
	switch {
	case layerNames[c.Type] == nil || !m.PerToken && !strings.HasSuffix(architecture, "ForSequenceClassification"):
		return nil, fmt.Errorf("the architecture %q is not a BERT or DistilBERT classifier", architecture)
	case cmp.Or(c.Activation, c.HiddenAct, "gelu") != "gelu" || cmp.Or(c.Positions, "absolute") != "absolute":
		return nil, errors.New("only the activation gelu and absolute positions are supported")
	case m.width <= 0 || m.heads <= 0 || m.width%m.heads != 0 || len(c.Labels) == 0:
		return nil, errors.New("config.json has no labels, or an invalid size")
	}
	for i := range len(c.Labels) {
		m.Labels = append(m.Labels, c.Labels[i])
	}
	size, err := m.readVocabulary(folder)
	if err != nil {
		return nil, err
	}
	t, err := readTensors(filepath.Join(folder, "model.safetensors"))
	if err != nil {
		return nil, fmt.Errorf("model.safetensors: %w", err)
	}
	m.connect(t, c)
	if t.err == nil && (len(m.words) < size*m.width || len(m.positions) < 8*m.width) {
		t.err = errors.New("the embeddings are too few")
	}
	if t.err != nil {
		return nil, errors.Join(fmt.Errorf("model.safetensors: %w", t.err), unix.Munmap(t.data))
	}
	return m, nil
}

func (m *Model) readVocabulary(folder string) (size int, err error) {
	tokenizer := struct {
		Lower bool `json:"do_lower_case"`
	}{true}
	if err := readJSON(folder, "tokenizer_config.json", &tokenizer); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	text, err := os.ReadFile(filepath.Join(folder, "vocab.txt"))
	if err != nil {
		return 0, err
	}
	m.lower, m.vocabulary = tokenizer.Lower, map[string]int{}
	for line := range strings.Lines(string(text)) {
		m.vocabulary[strings.TrimRight(line, "\r\n")] = size
		size++
	}
	for _, special := range []string{"[CLS]", "[SEP]", "[UNK]"} {
		if _, ok := m.vocabulary[special]; !ok {
			return 0, fmt.Errorf("vocab.txt lacks %s", special)
		}
	}
	return size, nil
}

// connect finds the model's weights.
func (m *Model) connect(t *tensors, c config) {
	w, embeddings, names := m.width, c.Type+".embeddings.", layerNames[c.Type]
	m.words, m.positions = t.get(embeddings+"word_embeddings.weight", 0, w), t.get(embeddings+"position_embeddings.weight", 0, w)
	m.norm, m.class = t.norm(embeddings+"LayerNorm", w), t.linear("classifier", len(m.Labels), w)
	pool := "pre_classifier"
	if c.Type == "bert" {
		m.segment, pool = t.get(embeddings+"token_type_embeddings.weight", 0, w), "bert.pooler.dense"
	}
	if !m.PerToken {
		m.pool = t.linear(pool, w, w)
	}
	for i := 0; i < cmp.Or(c.NLayers, c.Layers) && t.err == nil; i++ {
		name := func(k int) string { return fmt.Sprintf("%s.%s.layer.%d.%s", c.Type, names[0], i, names[k]) }
		up := t.linear(name(6), 0, w)
		m.layers = append(m.layers, layer{t.linear(name(1), w, w), t.linear(name(2), w, w), t.linear(name(3), w, w), t.linear(name(4), w, w),
			t.norm(name(5), w), up, t.linear(name(7), w, len(up.bias)), t.norm(name(8), w)})
	}
}

// tensors is a file of the safetensors format: the length of a header in JSON, the header, and the numbers.
type tensors struct {
	header map[string]struct {
		Dtype   string
		Shape   []int
		Offsets [2]int `json:"data_offsets"`
	}
	data []byte
	err  error // the first of get
}

const maxHeader = 16 << 20

// readTensors copies the numbers, because replacing a mapped file would crash the process.
func readTensors(path string) (*tensors, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	var length uint64
	if err := binary.Read(f, binary.LittleEndian, &length); err != nil || length > maxHeader || int64(length)+8 >= info.Size() {
		return nil, errors.New("invalid header")
	}
	t, header := &tensors{}, make([]byte, length)
	if _, err := io.ReadFull(f, header); err != nil || json.Unmarshal(header, &t.header) != nil {
		return nil, errors.New("invalid header")
	}
	if t.data, err = unix.Mmap(-1, 0, int(info.Size())-8-int(length), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON); err != nil {
		return nil, err
	}
	if _, err := io.ReadFull(f, t.data); err != nil {
		return nil, errors.Join(err, unix.Munmap(t.data))
	}
	return t, nil
}

// get returns a tensor of a shape. A first dimension of 0 may have any size.
func (t *tensors) get(name string, shape ...int) []float32 {
	h := t.header[name]
	if shape[0] == 0 && len(h.Shape) > 0 {
		shape[0] = h.Shape[0]
	}
	from, to := h.Offsets[0], h.Offsets[1]
	valid := h.Dtype == "F32" && slices.Equal(h.Shape, shape) && 0 <= from && from < to && to <= len(t.data) && from%4 == 0 && (len(shape) == 1 || shape[1]%lanes == 0)
	size := 4
	for _, n := range shape {
		valid, size = valid && n > 0 && n < 1<<24, size*n
	}
	if !valid || size != to-from {
		t.err = cmp.Or(t.err, fmt.Errorf("%s is missing, or is not a float32 tensor of the expected shape", name))
		return nil
	}
	return unsafe.Slice((*float32)(unsafe.Pointer(&t.data[from])), size/4)
}

func (t *tensors) linear(name string, outputs, inputs int) linear {
	bias := t.get(name+".bias", outputs)
	return linear{t.get(name+".weight", len(bias), inputs), bias}
}

func (t *tensors) norm(name string, width int) linear {
	return linear{t.get(name+".weight", width), t.get(name+".bias", width)}
}
