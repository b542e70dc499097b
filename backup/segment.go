package backup

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

const (
	// archiveFolder has the segments of each timeline, archiveBlockFolder their blocks. The names of both begin with a segment's number.
	archiveFolder      = "archive/"
	archiveBlockFolder = "archive-blocks/"
	firstTimeline      = "first"
	numberDigits       = 20
)

// Link is the state of an archive after one of its segments.
type Link struct {
	Number uint64 `json:"number"`
	// SHA256 is the digest of the segment, which the next one repeats.
	SHA256 string `json:"sha256"`
	// The other fields mean what they do in a Summary.
	Prior   Position  `json:"prior"`
	To      Position  `json:"to"`
	ToTime  time.Time `json:"to_time"`
	Covered time.Time `json:"covered"`
}

// LinkState is what the segments up to a Link add up to, and the next one changes.
type LinkState struct {
	Topics  []Topic     `json:"topics"`
	History log.History `json:"history"`
}

// Point is a named append.
type Point struct {
	Name string    `json:"name"`
	At   Position  `json:"at"`
	Time time.Time `json:"time"`
}

// segment is one step of an archive: the appends and other changes since the segment before.
type segment struct {
	// Link has the digest of the predecessor.
	Link
	Blocks []Block `json:"blocks,omitempty"`
	Points []Point `json:"points,omitempty"`
	// Topics are those that have changed.
	Topics []Topic `json:"topics,omitempty"`
	// History has the new changes and moves, which follow the last KeptChanges and KeptMoves of the earlier ones.
	History        log.History `json:"history"`
	KeptChanges    int         `json:"kept_changes,omitempty"`
	KeptMoves      int         `json:"kept_moves,omitempty"`
	SameProperties bool        `json:"same_properties,omitempty"`
}

func archivePath(timeline string, number uint64) string {
	return fmt.Sprintf("%s/%0*d", cmp.Or(timeline, firstTimeline), numberDigits, number)
}

func segmentObject(timeline string, number uint64) string {
	return archiveFolder + archivePath(timeline, number)
}

// parseArchived reads the name of a segment, of a block of one, or of a temporary file for either.
func parseArchived(name string) (timeline string, number uint64, ok bool) {
	parts := strings.Split(name, "/")
	if len(parts) != 3 || len(parts[2]) < numberDigits {
		return "", 0, false
	}
	if timeline = parts[1]; timeline == firstTimeline {
		timeline = ""
	}
	number, err := strconv.ParseUint(parts[2][:numberDigits], 10, 64)
	return timeline, number, err == nil
}

// describe fills in what has changed since a state, and reports whether anything has.
func (s *segment) describe(before *LinkState, topics []Topic, h log.History) (changed bool) {
	for i := range topics {
		if i >= len(before.Topics) || !reflect.DeepEqual(topics[i], before.Topics[i]) {
			s.Topics = append(s.Topics, topics[i])
		}
	}
	old := &before.History
	s.History = h
	s.KeptChanges = overlap(old.Changes, h.Changes, func(c log.PropertyChange) log.Stamp { return c.Stamp })
	s.KeptMoves = overlap(old.Moves, h.Moves, func(m log.StartMove) log.Stamp { return m.Stamp })
	s.History.Changes, s.History.Moves = h.Changes[s.KeptChanges:], h.Moves[s.KeptMoves:]
	if s.SameProperties = maps.EqualFunc(old.Properties, h.Properties, bytes.Equal); s.SameProperties {
		s.History.Properties = nil
	}
	return len(s.Blocks)+len(s.History.Changes)+len(s.History.Moves) > 0 || !s.SameProperties
}

// overlap returns how many entries at the end of before are the beginning of now. A history grows at its end and is cut at its beginning.
func overlap[T any](before, now []T, stamp func(T) log.Stamp) int {
	if len(before) == 0 {
		return 0
	}
	last := stamp(before[len(before)-1])
	n := sort.Search(len(now), func(i int) bool { return stamp(now[i]).Later(last) })
	same := func(a, b T) bool { return !stamp(a).Later(stamp(b)) && !stamp(b).Later(stamp(a)) }
	if n > len(before) || !slices.EqualFunc(before[len(before)-n:], now[:n], same) {
		return 0
	}
	return n
}

// apply is the reverse of describe. It may write behind the end of the state's lists, so they must not be the log's own.
func (s *segment) apply(to *LinkState) error {
	old, h := &to.History, s.History
	if s.KeptChanges < 0 || s.KeptChanges > len(old.Changes) || s.KeptMoves < 0 || s.KeptMoves > len(old.Moves) {
		return errs.New(errs.Corrupt, "its history does not continue that of its predecessor")
	}
	h.Changes = append(old.Changes[len(old.Changes)-s.KeptChanges:], h.Changes...)
	h.Moves = append(old.Moves[len(old.Moves)-s.KeptMoves:], h.Moves...)
	if s.SameProperties {
		h.Properties = old.Properties
	}
	to.History = h
	for _, t := range s.Topics {
		if i := slices.IndexFunc(to.Topics, func(known Topic) bool { return known.ID == t.ID }); i >= 0 {
			to.Topics[i] = t
		} else {
			to.Topics = append(to.Topics, t)
		}
	}
	return nil
}

func (s *segment) encode() ([]byte, error) { return encodeEnvelope(archiveFormat, s) }

// decodeSegment checks a segment by itself. Errors: Corrupt, Unsupported.
func decodeSegment(data []byte) (*segment, error) {
	env, err := decodeEnvelope(data)
	if err != nil {
		return nil, err
	}
	s := &segment{}
	if err := json.Unmarshal(env.Manifest, s); err != nil {
		return nil, errs.New(errs.Corrupt, "invalid segment: %w", err)
	}
	for i := range s.Blocks {
		if err := s.Blocks[i].validate(); err != nil {
			return nil, err
		}
	}
	for i := range s.Topics {
		if _, err := parseTopicID(s.Topics[i].ID); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// follows checks that s is the next segment after a link.
func (s *segment) follows(l *Link) error {
	if s.Number != l.Number+1 || s.SHA256 != l.SHA256 {
		return errs.New(errs.Corrupt, "it does not follow segment %d", l.Number)
	}
	spans := []span{{l.To, l.To}}
	for i := range s.Blocks {
		spans = append(spans, span{s.Blocks[i].First, s.Blocks[i].Last})
	}
	return follow(spans, l.To, s.To)
}
