package bind

import (
	"slices"

	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// Named lists the relations that a query names, and those that the plain views among them read.
func Named(st *parse.Statement, o Options) (list []*catalog.Relation) {
	w := &nameWalker{a: newAnalyzer(st, o)}
	w.walk(st.Tree.ProtoReflect(), nil)
	for ids := w.ids; len(ids) > 0; ids = ids[1:] {
		if r, ok := o.Catalog.ByID(ids[0]); ok && !slices.Contains(list, r) {
			list = append(list, r)
			if r.Kind == catalog.View {
				ids = append(ids, r.DependsOn...)
			}
		}
	}
	return list
}
