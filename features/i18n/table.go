package i18n

import (
	"archive/zip"
	"bytes"
	_ "embed"
	"encoding/binary"
	"io/fs"
	"strings"
	"sync"
	"unicode/utf8"
)

// collationsZip has a file for each order, and the index "names", whose lines are a locale and its file. generate/collations.py writes it.
//
// A file is a sequence of signed varints: the four flags and two weights of table; the number of moves, and each; the number of entries;
// their texts; their elements. A text is twice the difference of its first character from the one before, plus 1 if a count and further
// characters follow. An entry's elements are a count and three weights each, the primary as a difference from the first of the entry before.
//
//go:embed collations.zip
var collationsZip []byte

var archive = sync.OnceValue(func() *zip.Reader {
	return must(zip.NewReader(bytes.NewReader(collationsZip), int64(len(collationsZip))))
})

// must is for embedded data, which the tests read whole.
func must[T any](v T, err error) T {
	if err != nil {
		panic("i18n: embedded data: " + err.Error())
	}
	return v
}

// orderFiles maps a locale, or "language@variant", to the file of its order.
var orderFiles = sync.OnceValue(func() map[string]string {
	files := map[string]string{}
	for line := range strings.Lines(string(must(fs.ReadFile(archive(), "names")))) {
		name, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[name] = file
	}
	return files
})

// element is a collation element of UTS #10, with ICU's weights. The two highest bits of tertiary are the letter's case.
type element struct {
	primary             uint32
	secondary, tertiary uint16
}

// entry locates the elements of a text in its table. The zero entry is absent.
type entry struct {
	first uint32
	count uint8
	// present is set if the text has elements, even none; continues, if a longer text begins with it.
	present, continues bool
}

// move shifts the first byte of the primary weights from start on, which reorders scripts.
type move struct {
	start uint16
	by    uint8
}

// table is the root order, or where a language's order differs from it.
type table struct {
	backwards, shifted, upperFirst, normalizes bool
	// variableTop is the last primary weight of punctuation; numeric is the first byte of those of numbers.
	variableTop uint32
	numeric     uint8
	moves       []move
	pages       [utf8.MaxRune>>8 + 1]*[256]entry
	longer      map[string]entry // of several characters
	elements    []element
}

var tables sync.Map // file name to a function that reads it once

func tableOf(file string) *table {
	read, _ := tables.LoadOrStore(file, sync.OnceValue(func() *table { return readTable(must(fs.ReadFile(archive(), file))) }))
	return read.(func() *table)()
}

func readTable(data []byte) *table {
	next := func() int {
		v, n := binary.Varint(data)
		data = data[n:]
		return int(v)
	}
	t := &table{backwards: next() == 1, shifted: next() == 1, upperFirst: next() == 1, normalizes: next() == 1,
		variableTop: uint32(next()), numeric: uint8(next()), longer: map[string]entry{}}
	for range next() {
		t.moves = append(t.moves, move{uint16(next()), uint8(next())})
	}
	texts, first := make([]string, next()), 0
	for i := range texts {
		n := next()
		first += n >> 1
		texts[i] = string(rune(first))
		if n&1 == 1 {
			for range next() {
				texts[i] += string(rune(next()))
			}
		}
	}
	before := 0
	for _, text := range texts {
		start, count := len(t.elements), next()
		for range count {
			t.elements = append(t.elements, element{uint32(before + next()), uint16(next()), uint16(next())})
		}
		if count > 0 {
			before = int(t.elements[start].primary)
		}
		t.update(text, func(e *entry) { e.first, e.count, e.present = uint32(start), uint8(count), true })
		for i := range text {
			if i > 0 {
				t.update(text[:i], func(e *entry) { e.continues = true })
			}
		}
	}
	return t
}

func (t *table) update(text string, change func(*entry)) {
	r, size := utf8.DecodeRuneInString(text)
	if size < len(text) {
		e := t.longer[text]
		change(&e)
		t.longer[text] = e
		return
	}
	if t.pages[r>>8] == nil {
		t.pages[r>>8] = new([256]entry)
	}
	change(&t.pages[r>>8][r&0xff])
}

func (t *table) lookup(text string) entry {
	r, size := utf8.DecodeRuneInString(text)
	if size < len(text) {
		return t.longer[text]
	}
	if page := t.pages[r>>8]; page != nil {
		return page[r&0xff]
	}
	return entry{}
}
