package zk

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/big"
	"strings"

	"github.com/miracledb/miracledb/features/zk/merkle"
	"github.com/miracledb/miracledb/features/zk/sealed"
	"github.com/miracledb/miracledb/internal/errs"
)

// document is a proof as a file: records under a signed root, and a claim about the amounts that they hide.
type document struct {
	merkle.Document
	// Others are the further partitions that the claim covers, in ascending order.
	Others []merkle.Document `json:"other_partitions,omitempty"`
	Claim  *claim            `json:"claim,omitempty"`
}

// parts returns the proof of each partition.
func (d *document) parts() []merkle.Document {
	return append([]merkle.Document{d.Document}, d.Others...)
}

// claim is about the commitments of all the document's records. It has one of Sum and AtLeast, in decimal digits.
type claim struct {
	Sum     string `json:"sum,omitempty"`
	AtLeast string `json:"at_least,omitempty"`
	Proof   []byte `json:"proof"`
}

// String is the claim as a person reads it.
func (c *claim) String() string {
	if c.AtLeast != "" {
		return "at least " + c.AtLeast
	}
	return c.Sum
}

func parseDocument(text []byte) (*document, error) {
	if !strings.HasPrefix(strings.TrimSpace(string(text)), "{") {
		return &document{Document: merkle.Document{Checkpoint: string(text)}}, nil // a root alone, as psql prints it
	}
	d := &document{}
	if err := json.Unmarshal(text, d); err != nil {
		return nil, errs.New(errs.Invalid, "invalid proof: %w", err)
	}
	return d, nil
}

// verify checks everything that the document says. Only a claim needs setup.
func (d *document) verify(logKey string, setup *sealed.VerifyingKey) (*proven, error) {
	out := &proven{claim: d.Claim}
	if d.Claim == nil && len(d.Others) > 0 {
		return nil, errs.New(errs.Invalid, "only a claim can cover several partitions")
	}
	last := int32(-1)
	for i, part := range d.parts() {
		v, err := part.Verify(logKey)
		if err != nil {
			return nil, err
		}
		_, partition := v.Partition()
		if i > 0 && (partition <= last || !merkle.SameTopic(v.Origin, out.parts[0].Origin)) {
			return nil, errs.New(errs.Invalid, "the partitions of a claim must belong to one topic and be in ascending order")
		}
		last, out.parts = partition, append(out.parts, provenPart{v, part.Records})
	}
	if d.Claim == nil {
		return out, nil
	}
	if setup == nil {
		return nil, errs.New(errs.Invalid, "the claim about hidden amounts needs the set-up's verifying key")
	}
	c, err := d.statement()
	if err != nil {
		return nil, err
	}
	return out, setup.Verify(c, d.Claim.Proof)
}

// maxDigits is the most digits of a sum.
const maxDigits = 22

// statement is the claim in the circuit's terms. Its context has each root and the leaf of each record, so that the proof fits nothing else.
func (d *document) statement() (*sealed.Claim, error) {
	out := &sealed.Claim{AtLeast: d.Claim.AtLeast != ""}
	digits := d.Claim.Sum + d.Claim.AtLeast
	value, ok := new(big.Int), (d.Claim.Sum == "") == out.AtLeast && len(digits) <= maxDigits
	if ok {
		value, ok = value.SetString(digits, 10)
	}
	if !ok || value.String() != digits {
		return nil, errs.New(errs.Invalid, "a claim has a sum or a bound, in decimal digits")
	}
	out.Value = value
	for _, part := range d.parts() {
		c, err := merkle.Claimed(part.Checkpoint)
		if err != nil {
			return nil, err
		}
		out.Context = fmt.Appendf(out.Context, "miracledb claim 1\n%s\n%d\n%s\n", c.Origin, c.Records, c.Hash)
		last := int64(-1)
		for i := range part.Records {
			r := &part.Records[i]
			if r.Leaf <= last {
				return nil, errs.New(errs.Invalid, "the records of a claim must be in the log's order, each once")
			}
			last = r.Leaf
			one, err := commitmentOf(r)
			if err != nil {
				return nil, err
			}
			out.Commitments = append(out.Commitments, one)
			out.Context = binary.BigEndian.AppendUint64(out.Context, uint64(r.Leaf))
		}
	}
	return out, nil
}

// commitmentOf reads the commitment in a record: the member "commitment" of a JSON object, which is what a table's column of that name produces, or else the
// whole value.
func commitmentOf(r *merkle.Record) (sealed.Commitment, error) {
	text := string(r.Value)
	var object struct {
		Commitment *string `json:"commitment"`
	}
	if json.Unmarshal(r.Value, &object) == nil && object.Commitment != nil {
		text = *object.Commitment
	}
	c, err := sealed.ParseCommitment(strings.TrimSpace(text))
	if err != nil {
		return c, errs.New(errs.Invalid, "the record at offset %d has no commitment: %w", r.Offset, err).
			WithHint("A claim is about records whose value is a commitment, or a JSON object with one under \"commitment\".")
	}
	return c, nil
}
