package erd

import (
	"fmt"
	"html"
	"strings"
	"unicode/utf8"
)

// Sizes of the picture, in its own units.
const (
	lineHeight  = 20
	charWidth   = 7.3 // of the font, about
	boxPadding  = 12
	columnSpace = 70
	rowSpace    = 28
	margin      = 16
)

const style = `<style>
text{font:12px ui-monospace,Menlo,Consolas,monospace;fill:#1f2933}
.title{font-weight:700}.type{fill:#6b7785}.box{fill:#fff;stroke:#9aa5b1}.head{fill:#e4e9ee;stroke:#9aa5b1}
.link{fill:none;stroke:#52606d;stroke-width:1.3}.end{fill:#52606d}
@media(prefers-color-scheme:dark){text{fill:#e4e7eb}.type{fill:#9aa5b1}.box{fill:#1b222b;stroke:#52606d}.head{fill:#2b3540;stroke:#52606d}.link{stroke:#9aa5b1}.end{fill:#9aa5b1}}
</style>`

type box struct{ x, y, w, h float64 }

// SVG draws the diagram: a table is placed to the right of those that it refers to.
func (d *Diagram) SVG() string {
	boxes, width, height := d.layout()
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f %.0f" width="%.0f" height="%.0f" role="img"><title>Tables and references</title>%s`+"\n",
		width, height, width, height, style)
	for _, r := range d.References {
		d.link(&b, boxes, &r)
	}
	for i := range d.Tables {
		d.Tables[i].draw(&b, boxes[i])
	}
	b.WriteString("</svg>\n")
	return b.String()
}

// layout places the boxes in columns.
func (d *Diagram) layout() (boxes []box, width, height float64) {
	levels := d.levels()
	deepest := 0
	for _, l := range levels {
		deepest = max(deepest, l)
	}
	boxes = make([]box, len(d.Tables))
	x := float64(margin)
	for level := 0; level <= deepest; level++ {
		y, widest := float64(margin), 0.0
		for i := range d.Tables {
			if levels[i] != level {
				continue
			}
			t := &d.Tables[i]
			longest := utf8.RuneCountInString(t.title())
			for _, c := range t.Columns {
				longest = max(longest, utf8.RuneCountInString(c.Name)+utf8.RuneCountInString(c.Type)+5)
			}
			boxes[i] = box{x, y, float64(longest)*charWidth + 2*boxPadding, float64(len(t.Columns)+1)*lineHeight + 6}
			y += boxes[i].h + rowSpace
			widest = max(widest, boxes[i].w)
		}
		height = max(height, y-rowSpace+margin)
		x += widest
		if level < deepest {
			x += columnSpace
		}
	}
	return boxes, x + margin, max(height, 2*margin)
}

// levels counts the references on the longest way from each table, those of circles once.
func (d *Diagram) levels() []int {
	levels := make([]int, len(d.Tables))
	for range d.Tables {
		moved := false
		for _, r := range d.References {
			if r.From != r.To && levels[r.From] <= levels[r.To] && levels[r.To]+1 < len(d.Tables) {
				levels[r.From], moved = levels[r.To]+1, true
			}
		}
		if !moved {
			return levels
		}
	}
	// A circle has pushed its tables on and on: they stand side by side.
	return make([]int, len(d.Tables))
}

func (t *Table) draw(b *strings.Builder, at box) {
	fmt.Fprintf(b, `<g><rect class="box" x="%.1f" y="%.1f" width="%.1f" height="%.1f" rx="5"/><rect class="head" x="%.1f" y="%.1f" width="%.1f" height="%d" rx="5"/>`,
		at.x, at.y, at.w, at.h, at.x, at.y, at.w, lineHeight+2)
	fmt.Fprintf(b, `<text class="title" x="%.1f" y="%.1f">%s</text>`, at.x+boxPadding, at.y+15, html.EscapeString(t.title()))
	for i, c := range t.Columns {
		y := at.y + float64(i+1)*lineHeight + 17
		mark := ""
		if c.Key {
			mark = "● "
		} else if c.Foreign {
			mark = "→ "
		}
		fmt.Fprintf(b, `<text x="%.1f" y="%.1f">%s%s</text><text class="type" text-anchor="end" x="%.1f" y="%.1f">%s</text>`,
			at.x+boxPadding, y, mark, html.EscapeString(c.Name), at.x+at.w-boxPadding, y, html.EscapeString(c.Type))
	}
	b.WriteString("</g>\n")
}

// link draws a reference from the line of its first column to the head of the table that it is about.
func (d *Diagram) link(b *strings.Builder, boxes []box, r *Reference) {
	from, to := boxes[r.From], boxes[r.To]
	line := 0
	for i, c := range d.Tables[r.From].Columns {
		if c.Name == r.Columns[0] {
			line = i + 1
		}
	}
	y1, y2 := from.y+float64(line)*lineHeight+12, to.y+lineHeight/2
	x1, x2 := from.x, to.x+to.w
	bend := -columnSpace / 2.0
	if x1 < x2 { // of one column, or backwards
		x1, bend = from.x+from.w, columnSpace/2
	}
	fmt.Fprintf(b, `<path class="link" d="M%.1f %.1fC%.1f %.1f %.1f %.1f %.1f %.1f"><title>%s</title></path><circle class="end" cx="%.1f" cy="%.1f" r="3"/>`+"\n",
		x1, y1, x1+bend, y1, x2+columnSpace/2, y2, x2, y2, html.EscapeString(r.Name), x2, y2)
}
