package maintain

import (
	"slices"

	"github.com/miracledb/miracledb/views/version"
)

// awaitsParts reports whether a view is a second stage whose parts have not arrived yet. It keeps its stored rows until they have, because
// its result over no rows was never that of its query.
func awaitsParts(v *view, at *version.Version) bool {
	if v.synced || !v.rel.Staged() {
		return false
	}
	p, err := version.ProgressOf(at.Catalog, at.Tables, v.rel)
	return err == nil && !p.Filled // computing the view reports damage
}

// withoutParts adds the status of each part to that of its view.
func withoutParts(list []version.Status) []version.Status {
	for _, part := range list {
		if part.Relation.PartOf == 0 {
			continue
		}
		i := slices.IndexFunc(list, func(s version.Status) bool { return s.Relation.ID == part.Relation.PartOf })
		if i < 0 {
			continue
		}
		v := &list[i]
		v.Entries, v.Memory, v.Disk = v.Entries+part.Entries, v.Memory+part.Memory, v.Disk+part.Disk
		v.CPU, v.Load, v.OwnLag = v.CPU+part.CPU, v.Load+part.Load, v.OwnLag+part.OwnLag
		if v.Unbounded = slices.Concat(v.Unbounded, part.Unbounded); part.Closing {
			v.Watermark, v.Late, v.Closing = part.Watermark, part.Late, true
		}
	}
	return slices.DeleteFunc(list, func(s version.Status) bool { return s.Relation.PartOf != 0 })
}
