package catalog

import (
	"bytes"
	"cmp"
	"encoding/json"
	"hash/maphash"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// links say which objects need each other, for the Collector. Definitions refer to objects in many fields, and in SQL text that this
// package cannot parse. Every word in a record therefore counts as a reference. That covers new fields automatically, and a false match
// only keeps a record from being pruned.
type links struct {
	// mentions are the hashes of all words (names, numbers and topic ids) in the object's records.
	mentions []wordHash
	// keys are the words that always identify the object, such as its id. names are the words that identified it only while it existed.
	keys, names []wordHash
}

// wordHash is the hash of a name, a number or a topic's id.
type wordHash uint64

// These prefixes form words that cannot occur in any text, because they contain a space.
const (
	// Only the object with an id mentions ownPrefix plus that id. By having that word as a key, a record declares that the other object
	// needs it.
	ownPrefix = "own "
	// relationPrefix plus a name is mentioned by immutable routines, whose bodies may name a row type. All other definitions refer to
	// relations by id.
	relationPrefix = "relation "
)

func wordOf(text string) wordHash { return wordHash(maphash.String(seed, text)) }

func wordOfID(prefix string, id delta.RelationID) wordHash {
	return wordOf(prefix + strconv.FormatUint(uint64(id), 10))
}

// wordOfName returns the hash of the longest word (run of letters, digits and underscores) in a name. For a name without words it returns
// the empty word, which every record mentions.
func wordOfName(prefix, name string) wordHash {
	words := append(splitWords(name), "")
	return wordOf(prefix + slices.MaxFunc(words, func(a, b string) int { return len(a) - len(b) }))
}

func splitWords(text string) []string {
	return strings.FieldsFunc(strings.ToLower(text), func(c rune) bool { return c != '_' && !unicode.IsLetter(c) && !unicode.IsDigit(c) })
}

// add adds one record of the object. needs is the same record without the references that do not count.
func (l *links) add(r, needs *Record) error {
	mentions, err := listMentions(needs)
	if err != nil {
		return err
	}
	l.mentions = union(l.mentions, mentions)
	l.keys = union(l.keys, listKeys(r))
	l.names = union(l.names, listNames(r))
	return nil
}

func listKeys(r *Record) []wordHash {
	keys := []wordHash{wordOfID("", r.ID)}
	if r.Topic != nil {
		keys = append(keys, wordOf(r.Topic.ID))
	}
	if r.Type != nil { // The next OID is that of its array type.
		keys = append(keys, wordOfID("", r.ID+1))
	}
	rel := r.Relation
	if rel == nil {
		return keys
	}
	rowType := delta.RelationID(row.CompositeOID(uint32(rel.OID())))
	keys = append(keys, wordOfID("", rowType), wordOfID("", rowType+1))
	// A relation needs its Rejected relation, its successor, through which its row type is found, and the tables whose foreign keys could
	// refuse its deletes.
	keys = append(keys, wordOfID(ownPrefix, rel.Of), wordOfID(ownPrefix, rel.Replaces))
	for _, k := range rel.ForeignKeys {
		keys = append(keys, wordOfID(ownPrefix, k.Table))
	}
	for _, id := range partIDs(rel) {
		keys = append(keys, wordOfID("", id))
	}
	return keys
}

func listNames(r *Record) []wordHash {
	switch {
	case r.Relation != nil:
		return []wordHash{wordOfName(relationPrefix, r.Relation.Name)}
	case r.Routine != nil:
		return []wordHash{wordOfName("", r.Routine.Name)}
	case r.Namespace != nil:
		return []wordHash{wordOfName("", r.Namespace.Name)}
	case r.Type != nil:
		return []wordHash{wordOfName("", r.Type.Name), wordOfName("", "_"+r.Type.Name)}
	}
	return nil
}

func listMentions(r *Record) ([]wordHash, error) {
	encoded, err := r.Encode()
	if err != nil {
		return nil, err
	}
	var tree any
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	if err := decoder.Decode(&tree); err != nil {
		return nil, err
	}
	mentions := []wordHash{wordOfID(ownPrefix, r.ID)}
	if r.Erasure != nil {
		mentions = append(mentions, wordOf(r.Erasure.Topic.String()))
	}
	for _, text := range appendWords([]string{""}, tree) {
		mentions = append(mentions, wordOf(text))
		if r.Routine != nil && r.Routine.Volatility == "immutable" {
			mentions = append(mentions, wordOf(relationPrefix+text))
		}
	}
	return mentions, nil
}

// appendWords appends the words of a JSON value. Of the keys of objects, only numbers count.
func appendWords(words []string, value any) []string {
	switch v := value.(type) {
	case string:
		return append(words, splitWords(v)...)
	case json.Number:
		return append(words, v.String())
	case []any:
		for _, element := range v {
			words = appendWords(words, element)
		}
	case map[string]any:
		for key, field := range v {
			if strings.Trim(key, "0123456789") == "" {
				words = append(words, key)
			}
			words = appendWords(words, field)
		}
	}
	return words
}

// union returns the distinct elements of two lists.
func union[T cmp.Ordered](a, b []T) []T {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Clone(slices.Compact(all))
}
