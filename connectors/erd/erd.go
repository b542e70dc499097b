// Package erd draws the tables of a database and their foreign keys: as Mermaid's text, and as a picture in SVG.
//
// It deliberately reads nothing but a catalog's snapshot.
package erd

import (
	"strings"

	"github.com/miracledb/miracledb/views/catalog"
)

// Diagram is the tables and what they refer to.
type Diagram struct {
	Tables     []Table     `json:"tables"`
	References []Reference `json:"references"`
}

// Table is one box.
type Table struct {
	Schema  string      `json:"schema"`
	Name    string      `json:"name"`
	Columns []Attribute `json:"columns"`
}

// Attribute is one line of a box.
type Attribute struct {
	Name    string `json:"name"`
	Type    string `json:"type"`
	Key     bool   `json:"key,omitempty"`
	Foreign bool   `json:"foreign,omitempty"`
	NotNull bool   `json:"not_null,omitempty"`
}

// Reference is a foreign key; From and To are indexes of Tables.
type Reference struct {
	Name    string   `json:"name"`
	From    int      `json:"from"`
	To      int      `json:"to"`
	Columns []string `json:"columns"`
	// Unique says that at most one row refers to each.
	Unique bool `json:"unique,omitempty"`
	// Optional says that a row may refer to none.
	Optional bool `json:"optional,omitempty"`
}

// New takes the tables of a snapshot that shown accepts.
func New(snap *catalog.Snapshot, shown func(*catalog.Relation) bool) *Diagram {
	d := &Diagram{Tables: []Table{}, References: []Reference{}}
	var rels []*catalog.Relation
	at := map[*catalog.Relation]int{}
	for _, rel := range snap.Relations() {
		if rel.Kind != catalog.Table || !shown(rel) {
			continue
		}
		at[rel] = len(rels)
		rels = append(rels, rel)
		d.Tables = append(d.Tables, table(rel))
	}
	for i, rel := range rels {
		for _, fk := range rel.ForeignKeys {
			parent, _ := snap.ByID(fk.Table)
			to, ok := at[parent]
			if !ok {
				continue
			}
			r := Reference{Name: fk.Name, From: i, To: to}
			for _, c := range fk.Columns {
				r.Columns = append(r.Columns, rel.Columns[c].Name)
				r.Optional = r.Optional || !rel.Columns[c].NotNull
			}
			_, _, r.Unique = rel.UniqueKey(fk.Columns)
			d.References = append(d.References, r)
		}
	}
	return d
}

func table(rel *catalog.Relation) Table {
	t := Table{Schema: rel.Schema, Name: rel.Name, Columns: []Attribute{}}
	key, foreign := make([]bool, len(rel.Columns)), make([]bool, len(rel.Columns))
	for _, i := range rel.Key {
		key[i] = true
	}
	for _, fk := range rel.ForeignKeys {
		for _, i := range fk.Columns {
			foreign[i] = true
		}
	}
	for i, c := range rel.Columns {
		if !c.Hidden {
			t.Columns = append(t.Columns, Attribute{c.Name, c.Type.String(), key[i], foreign[i], c.NotNull})
		}
	}
	return t
}

// title is a table's name, with its schema where that is not public.
func (t *Table) title() string {
	if t.Schema == "public" {
		return t.Name
	}
	return t.Schema + "." + t.Name
}

// Mermaid returns the diagram as Mermaid's erDiagram. Names that Mermaid's grammar cannot hold are written with _, with the original name
// beside them.
func (d *Diagram) Mermaid() string {
	var b strings.Builder
	b.WriteString("erDiagram\n")
	names, taken := make([]string, len(d.Tables)), map[string]bool{}
	for i := range d.Tables {
		t := &d.Tables[i]
		name := word(t.title())
		for taken[name] {
			name += "_"
		}
		names[i], taken[name] = name, true
		b.WriteString("  " + name)
		if name != t.title() {
			b.WriteString("[" + quote(t.title()) + "]")
		}
		b.WriteString(" {\n")
		for _, c := range t.Columns {
			b.WriteString("    " + word(c.Type) + " " + word(c.Name))
			switch {
			case c.Key && c.Foreign:
				b.WriteString(" PK, FK")
			case c.Key:
				b.WriteString(" PK")
			case c.Foreign:
				b.WriteString(" FK")
			}
			if word(c.Name) != c.Name {
				b.WriteString(" " + quote(c.Name))
			}
			b.WriteString("\n")
		}
		b.WriteString("  }\n")
	}
	for _, r := range d.References {
		parent, child := "||", "o{"
		if r.Optional {
			parent = "|o"
		}
		if r.Unique {
			child = "o|"
		}
		b.WriteString("  " + names[r.To] + " " + parent + "--" + child + " " + names[r.From] + " : " + quote(strings.Join(r.Columns, ", ")) + "\n")
	}
	return b.String()
}

// word makes a name of letters, digits and _ that begins with a letter.
func word(s string) string {
	out := strings.Map(func(c rune) rune {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' {
			return c
		}
		return '_'
	}, s)
	if out == "" || out[0] >= '0' && out[0] <= '9' || out[0] == '_' {
		return "x" + out
	}
	return out
}

// quote makes a text of Mermaid's, which has no escapes: its own signs are left out.
func quote(s string) string {
	return `"` + strings.Map(func(c rune) rune {
		if c < ' ' || strings.ContainsRune("\"`%\\", c) {
			return ' '
		}
		return c
	}, s) + `"`
}
