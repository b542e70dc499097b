package zk

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/miracledb/miracledb/features/zk/merkle"
	"github.com/miracledb/miracledb/internal/errs"
)

// proven is the content of a verified document.
type proven struct {
	parts []provenPart // at least one
	claim *claim
}

// provenPart is what is proven of one partition.
type provenPart struct {
	merkle.Verified
	shown []merkle.Record
}

// extends checks that the proof extends the auditor's own signed root.
func (p *proven) extends(checkpoint, logKey string) error {
	own, err := merkle.OpenCheckpoint(checkpoint, logKey)
	if err != nil {
		return fmt.Errorf("--earlier: %w", err)
	}
	for i := range p.parts {
		switch part := &p.parts[i]; {
		case part.Origin != own.Origin:
			continue
		case part.Root == own.Root:
			part.Earlier = &own.Root
		case part.Earlier == nil || *part.Earlier != own.Root:
			return errs.New(errs.Invalid, "the proof does not extend your root %s over %d records", own.Hash, own.Records).
				WithHint("Ask for log_consistency of that root.")
		}
		return nil
	}
	return errs.New(errs.Invalid, "your root belongs to %s, which the proof does not cover", own.Origin)
}

// coverage says how much of a topic a proof shows.
type coverage struct {
	// shown are the distinct records in the proof, others the rest under its roots, and missed those under no root.
	shown, others, missed int64
	// partitions is how many the topic has at least.
	partitions int32
}

func (p *proven) coverage() (c coverage) {
	for _, part := range p.parts {
		leaves := map[int64]bool{}
		for i := range part.shown {
			leaves[part.shown[i].Leaf] = true
		}
		_, index := part.Partition()
		n := int64(len(leaves))
		c = coverage{c.shown + n, c.others + part.Records - n, c.missed + part.Missed, max(c.partitions, part.Partitions, index+1)}
	}
	return c
}

// print writes the report of zk verify. own is set if the auditor has supplied the earlier root.
func (p *proven) print(w *lines, own bool) {
	for _, part := range p.parts {
		w.print("The root of %s over %d records is signed by the log's key.", part.Origin, part.Records)
		w.print("Its hash is %s.", part.Hash)
		if part.Missed > 0 {
			w.print("Warning: up to %d records were removed before they were hashed, and are under no root.", part.Missed)
		}
		if old := part.Earlier; old != nil {
			w.print("It covers all %d records of the earlier root: none was changed or removed.", old.Records)
			if own {
				w.print("That root is yours, with the hash %s.", old.Hash)
			} else {
				w.print("That root has the hash %s and comes from the proof. Pass the one that you kept with --earlier.", old.Hash)
			}
		}
		for i := range part.shown {
			r := &part.shown[i]
			w.print("It covers the record at offset %d: key %s, value %s", r.Offset, r.Key, r.Value)
		}
	}
	switch c := p.coverage(); {
	case p.claim == nil:
	case c.shown == 1:
		w.print("The amount hidden in this record is %s. %s", p.claim, p.scope(c))
	default:
		w.print("The amounts hidden in these %d records sum to %s. %s", c.shown, p.claim, p.scope(c))
	}
}

// scope reports what a claim leaves out.
func (p *proven) scope(c coverage) string {
	if c.missed > 0 {
		return fmt.Sprintf("%s The claim is incomplete: it leaves out up to %d removed records.", p.scopeOfRoots(c), c.missed)
	}
	return p.scopeOfRoots(c)
}

func (p *proven) scopeOfRoots(c coverage) string {
	roots, others := "The root covers", "no other record"
	if len(p.parts) > 1 {
		roots = "The roots cover"
	}
	if c.others > 0 {
		others = fmt.Sprintf("%d other records", c.others)
	}
	switch {
	case c.partitions == 1:
		return fmt.Sprintf("%s %s.", roots, others)
	case int(c.partitions) == len(p.parts):
		return fmt.Sprintf("The claim covers all %d partitions. %s %s.", c.partitions, roots, others)
	}
	var list []string
	for _, part := range p.parts {
		_, index := part.Partition()
		list = append(list, fmt.Sprint(index))
	}
	return fmt.Sprintf("The claim covers only partition %s of %d partitions, with %s there. It says nothing about the other partitions.",
		strings.Join(list, ", "), c.partitions, others)
}

// summary is the result of zk_claim.
func (p *proven) summary() map[string]any {
	c := p.coverage()
	topic, _ := p.parts[0].Partition()
	out := map[string]any{"topic": topic, "records": c.shown, "missed": c.missed,
		"complete": c.others == 0 && c.missed == 0 && int(c.partitions) == len(p.parts)}
	var parts []map[string]any
	for _, part := range p.parts {
		_, index := part.Partition()
		offsets := make([]int64, len(part.shown))
		for i := range offsets {
			offsets[i] = part.shown[i].Offset
		}
		one := map[string]any{"partition": index, "size": part.Records, "root": part.Hash, "missed": part.Missed, "offsets": offsets}
		if part.Earlier != nil {
			one["earlier"] = map[string]any{"size": part.Earlier.Records, "root": part.Earlier.Hash}
		}
		parts = append(parts, one)
	}
	out["partitions"] = parts
	switch {
	case p.claim == nil:
	case p.claim.AtLeast != "":
		out["at_least"] = json.Number(p.claim.AtLeast)
	default:
		out["sum"] = json.Number(p.claim.Sum)
	}
	return out
}
