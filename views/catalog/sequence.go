package catalog

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// SequenceColumns are those of a sequence when it is read as a relation.
var SequenceColumns = []Column{
	{Name: "last_value", Type: row.T(row.Int8), NotNull: true},
	{Name: "log_cnt", Type: row.T(row.Int8), NotNull: true},
	{Name: "is_called", Type: row.T(row.Bool), NotNull: true},
}

// SequenceInfo has the parameters of a sequence. Its current value is not here: that belongs to Counter, and advances without a new
// definition.
type SequenceInfo struct {
	Type      row.OID `json:"type"` // int2, int4 or int8
	Start     int64   `json:"start"`
	Increment int64   `json:"increment"`
	Min       int64   `json:"min"`
	Max       int64   `json:"max"`
	Cache     int64   `json:"cache"` // only stored and shown; every session takes its values one by one
	Cycle     bool    `json:"cycle,omitempty"`
	// Counter identifies the counter that supplies the values. RESTART switches to a new counter that begins at First, so that a rollback
	// finds the old counter unchanged.
	Counter uint64 `json:"counter"`
	First   int64  `json:"first"`
}

// Count is the high-water mark of a counter: every value up to Last may have been handed out. It is written to the log before the first
// value of a block is used, so that no value is handed out twice, even after a crash.
type Count struct {
	Counter uint64 `json:"counter"`
	Last    int64  `json:"last"`
	// Called is false when Last itself is the next value (setval(..., false)).
	Called bool `json:"called,omitempty"`
}

// setCount records the new state of a counter. It changes no definition, so plans stay valid.
func (c *Catalog) setCount(n Count) {
	if c.mu.counts == nil {
		c.mu.counts = map[uint64]Count{}
	}
	c.mu.counts[n.Counter] = n
}

// Count returns the state of a counter as of its last applied record. ok is false for a counter that has handed out nothing.
func (c *Catalog) Count(counter uint64) (n Count, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, ok = c.mu.counts[counter]
	return n, ok
}

// forgetCounter drops the counter of a sequence that has been dropped, or has switched to another counter. The caller holds mu.
func (c *Catalog) forgetCounter(before, after *Relation) {
	if before == nil || before.Sequence == nil {
		return
	}
	keepsCounter := after != nil && after.Sequence != nil && after.Sequence.Counter == before.Sequence.Counter
	if !keepsCounter {
		delete(c.mu.counts, before.Sequence.Counter)
	}
}

// regclassPattern matches a relation in the text of a default. The text has the relation's OID, so that the relation can be renamed.
var regclassPattern = regexp.MustCompile(`'([0-9]+)'::regclass`)

// NextValue is the default of a column whose values come from a sequence.
func NextValue(sequence delta.RelationID) string {
	return "nextval('" + strconv.FormatUint(uint64(sequence), 10) + "'::regclass)"
}

// Uses lists the relations that a column's default names.
func (c *Column) Uses() []delta.RelationID { return RegclassesIn(c.Default) }

// RegclassesIn lists the relations that a stored expression names as constants, as the argument of nextval does.
func RegclassesIn(text string) (ids []delta.RelationID) {
	if !strings.Contains(text, "::regclass") {
		return nil
	}
	for _, m := range regclassPattern.FindAllStringSubmatch(text, -1) {
		if id, err := strconv.ParseUint(m[1], 10, 32); err == nil {
			ids = append(ids, delta.RelationID(id))
		}
	}
	return ids
}

// userTypePattern matches a user-defined type in a stored expression, which names it by its OID.
var userTypePattern = regexp.MustCompile(`"(1[0-9]{9})"`)

// userTypeStart is how every match of userTypePattern begins. Looking for it is a quick test that may also match other text.
const userTypeStart = `"1`

// Readable returns a stored expression with names in place of ids. relation and userType look up the names.
func Readable(text string, relation, userType func(id delta.RelationID) (string, bool)) string {
	replace := func(in *regexp.Regexp, name func(delta.RelationID) (string, bool), format func(string) string) {
		text = in.ReplaceAllStringFunc(text, func(s string) string {
			id, _ := strconv.ParseUint(in.FindStringSubmatch(s)[1], 10, 32)
			if n, ok := name(delta.RelationID(id)); ok {
				return format(n)
			}
			return s
		})
	}
	if strings.Contains(text, "::regclass") {
		replace(regclassPattern, relation, func(n string) string { return "'" + strings.ReplaceAll(n, "'", "''") + "'::regclass" })
	}
	if strings.Contains(text, userTypeStart) {
		replace(userTypePattern, userType, func(n string) string { return n })
	}
	return text
}
