package merkle

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// Limits of untrusted input.
const (
	// MaxCheckpoint is the most bytes of a signed root: three lines and room for a hundred signatures of witnesses.
	MaxCheckpoint = 16 << 10
	// maxRecords keeps a claimed size where arithmetic on it cannot overflow.
	maxRecords = 1 << 50
)

// Origin names the tree of a partition, to people and in its key's name: a topic that was dropped and created again has another origin.
func Origin(t *log.Topic, partition int32) string {
	return fmt.Sprintf("miracledb/%s/%d/%s", t.Name, partition, t.ID)
}

// partitionOf reads an Origin.
func partitionOf(origin string) (topic string, partition int32, id string, ok bool) {
	f := strings.Split(origin, "/")
	if len(f) != 4 || f[0] != "miracledb" {
		return "", 0, "", false
	}
	n, err := strconv.ParseInt(f[2], 10, 32)
	return f[1], int32(n), f[3], err == nil && n >= 0
}

// The extension lines of a checkpoint. Each is followed by a number.
const (
	partitionsLine = "partitions "
	missedLine     = "missed "
)

// extensions returns the lines that tell an auditor what a root does not cover.
func extensions(partitions int32, missed int64) (lines []string) {
	if partitions > 1 {
		lines = append(lines, fmt.Sprint(partitionsLine, partitions))
	}
	if missed > 0 {
		lines = append(lines, fmt.Sprint(missedLine, missed))
	}
	return lines
}

// Sign returns the signed root as text: a checkpoint of C2SP's tlog-checkpoint, which other tools verify too.
func Sign(origin string, r Root, key *Key, extensions ...string) (string, error) {
	text := fmt.Sprintf("%s\n%d\n%s\n", origin, r.Records, r.Hash)
	for _, line := range extensions {
		text += line + "\n"
	}
	signer, err := key.signer(origin)
	if err != nil {
		return "", err
	}
	b, err := note.Sign(&note.Note{Text: text}, signer)
	return string(b), err
}

// Checkpoint is a signed root whose signature is valid.
type Checkpoint struct {
	Origin string
	Root
	// Partitions is how many the topic had; 0 where the checkpoint does not say.
	Partitions int32
	// Missed is an upper bound of the records that the log removed before they were hashed.
	Missed int64
}

// Partition returns the topic's name and the partition that the root belongs to.
func (c *Checkpoint) Partition() (topic string, partition int32) {
	topic, partition, _, _ = partitionOf(c.Origin)
	return topic, partition
}

// SameTopic reports whether two origins name partitions of one topic.
func SameTopic(a, b string) bool {
	topicA, _, idA, okA := partitionOf(a)
	topicB, _, idB, okB := partitionOf(b)
	return okA && okB && topicA == topicB && idA == idB
}

// verifierFor finds the key of an origin among keys that are separated by white space. The key of any partition serves for the whole topic.
// If none fits, it returns the first.
func verifierFor(keys, origin string) (found note.Verifier, err error) {
	malformed := errs.New(errs.Invalid, "the log's public key is malformed").WithHint("It is the text in the column key of log_root: NAME+HASH+KEY.")
	for key := range strings.FieldsSeq(keys) {
		v, err := note.NewVerifier(key)
		if err != nil {
			return nil, malformed
		}
		if v.Name() == origin {
			return v, nil
		}
		if SameTopic(v.Name(), origin) {
			public, _ := base64.StdEncoding.DecodeString(strings.SplitN(key, "+", 3)[2]) // NewVerifier has checked it
			if key, err = note.NewEd25519VerifierKey(origin, public[1:]); err == nil {
				found, _ = note.NewVerifier(key)
			}
		}
		if found == nil {
			found = v
		}
	}
	if found == nil {
		return nil, malformed
	}
	return found, nil
}

// OpenCheckpoint checks the signature by a public key (see Key.Verifier) and reads the root. Errors: Invalid.
func OpenCheckpoint(text, verifier string) (Checkpoint, error) {
	origin, _, _ := strings.Cut(text, "\n")
	v, err := verifierFor(verifier, origin)
	if err != nil {
		return Checkpoint{}, err
	}
	if len(text) > MaxCheckpoint {
		return Checkpoint{}, errs.New(errs.Invalid, "a signed root has at most %d bytes, this one %d", MaxCheckpoint, len(text))
	}
	text = strings.TrimRight(text, "\n") + "\n" // psql and editors add and drop one
	n, err := note.Open([]byte(text), note.VerifierList(v))
	var stranger *note.UnverifiedNoteError
	var forged *note.InvalidSignatureError
	switch {
	case errors.As(err, &stranger):
		return Checkpoint{}, errs.New(errs.Invalid, "the root is not signed by the key of %s", v.Name())
	case errors.As(err, &forged):
		return Checkpoint{}, errs.New(errs.Invalid, "the signature of %s under the root is invalid", v.Name())
	case err != nil:
		return Checkpoint{}, errs.New(errs.Invalid, "invalid signed root: %w", err)
	}
	c, err := parseCheckpoint(n.Text)
	if err == nil && c.Origin != v.Name() {
		err = errs.New(errs.Invalid, "the root belongs to %s, and the key to %s", c.Origin, v.Name())
	}
	return c, err
}

// parseCheckpoint reads a checkpoint's text. It ignores extension lines that it does not know.
func parseCheckpoint(text string) (Checkpoint, error) {
	lines := strings.SplitN(text, "\n", 4)
	if len(lines) < 4 || lines[0] == "" {
		return Checkpoint{}, errs.New(errs.Invalid, "a signed root has lines for its origin, its records and its hash")
	}
	records, err := strconv.ParseInt(lines[1], 10, 64)
	if err != nil || records < 0 || records > maxRecords || strconv.FormatInt(records, 10) != lines[1] {
		return Checkpoint{}, errs.New(errs.Invalid, "invalid number of records %q", lines[1])
	}
	b, err := base64.StdEncoding.Strict().DecodeString(lines[2])
	if err != nil || len(b) != tlog.HashSize {
		return Checkpoint{}, errs.New(errs.Invalid, "invalid hash %q", lines[2])
	}
	c := Checkpoint{Origin: lines[0], Root: Root{Records: records, Hash: tlog.Hash(b)}}
	for line := range strings.SplitSeq(lines[3], "\n") {
		if n, ok := strings.CutPrefix(line, partitionsLine); ok {
			_, err = fmt.Sscan(n, &c.Partitions)
		} else if n, ok := strings.CutPrefix(line, missedLine); ok {
			_, err = fmt.Sscan(n, &c.Missed)
		}
		if err != nil {
			return Checkpoint{}, errs.New(errs.Invalid, "invalid line %q in a signed root", line)
		}
	}
	return c, nil
}

// Claimed reads a checkpoint without verifying its signature. The result must not be trusted.
func Claimed(checkpoint string) (Checkpoint, error) {
	text, _, _ := strings.Cut(checkpoint, "\n\n")
	return parseCheckpoint(text + "\n")
}
