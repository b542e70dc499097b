package rows

import (
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// maxDescribedBytes is how much of one value Describe shows.
const maxDescribedBytes = 200

// Describe writes some values of a row as PostgreSQL writes a key in an error: (a, b)=(1, x). It returns "" for no values.
func Describe(names []string, types []row.Type, values row.Row) string {
	if len(values) == 0 {
		return ""
	}
	texts := make([]string, len(values))
	for i, v := range values {
		texts[i] = "null"
		if !v.IsNull() {
			texts[i] = Clip(v.Text(types[i]), maxDescribedBytes)
		}
	}
	return "(" + strings.Join(names, ", ") + ")=(" + strings.Join(texts, ", ") + ")"
}

// Clip shortens a text that is longer than the given number of bytes, and appends "..." to show that.
func Clip(text string, bytes int) string {
	if len(text) <= bytes {
		return text
	}
	return strings.ToValidUTF8(text[:bytes], "") + "..."
}
