package row

import (
	"slices"
	"strconv"
)

// Label is one value of an enum. A label that comes between two others gets a number between theirs, and keeps it when it is renamed.
type Label struct {
	Number int64  `json:"number"`
	Name   string `json:"name"`
	// Former are names that it had: records in the log still have them.
	Former []string `json:"former,omitempty"`
	// Stored is how Value.StoredText writes it; nil: as Name. It is unique in the enum and never changes.
	Stored *string `json:"stored,omitempty"`
}

func (l *Label) stored() string {
	if l.Stored != nil {
		return *l.Stored
	}
	return l.Name
}

// StillSpelled reports whether stored texts may still have a former name of the label. That is so if the label was renamed by a release
// that stored labels by their current name.
func (l Label) StillSpelled(name string) bool {
	before := l.Former
	if l.Stored != nil {
		before = l.Former[:max(slices.Index(l.Former, *l.Stored), 0)]
	}
	return slices.Contains(before, name)
}

// Renamed returns the label with another name.
func (l Label) Renamed(name string) Label {
	return Label{Number: l.Number, Name: name, Former: append(slices.Clone(l.Former), l.Name), Stored: new(l.stored())}
}

const (
	// labelGap is between the numbers of labels that were declared one after the other: 14 bits of labels, 48 for those that
	// come between.
	labelGap  = 1 << 48
	mostLabel = 1 << 62
)

// NumberLabels returns the labels of a new enum, with evenly spaced numbers.
func NumberLabels(names []string) []Label {
	gap := min(int64(labelGap), mostLabel/int64(len(names)+1))
	out := make([]Label, len(names))
	for i, n := range names {
		out[i] = Label{Number: int64(i+1) * gap, Name: n}
	}
	return out
}

// InsertLabel adds a label at an index. after says that it was declared AFTER its predecessor, and not BEFORE its successor. Between two
// labels, it leaves three quarters of the gap towards the one that was named, for further labels. ok is false if no number is left.
func InsertLabel(labels []Label, at int, name string, after bool) (out []Label, ok bool) {
	low, high := int64(0), int64(mostLabel)
	if at > 0 {
		low = labels[at-1].Number
	} else if len(labels) > 0 {
		low = labels[0].Number - 2*labelGap
	}
	if at < len(labels) {
		high = labels[at].Number
	} else {
		high = min(high, low+2*labelGap)
	}
	n := low + (high-low)/2
	if at > 0 && at < len(labels) {
		n = low + (high-low)/4
		if after {
			n = high - (high-low)/4
		}
	}
	if n <= low || n >= high {
		return labels, false
	}
	l := Label{Number: n, Name: name}
	// The stored text must differ from the stored texts and former names of all other labels.
	for slices.ContainsFunc(labels, func(o Label) bool { return o.stored() == l.stored() || slices.Contains(o.Former, l.stored()) }) {
		l.Stored = new(l.stored() + "#" + strconv.FormatInt(n, 36))
	}
	return slices.Insert(slices.Clone(labels), at, l), true
}
