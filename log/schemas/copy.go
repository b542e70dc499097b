package schemas

import "context"

// Copy stores versions of another registry under their ids there, without any check. A version comes after those that it refers to.
func (s *Store) Copy(ctx context.Context, versions []*Version) error {
	return s.change(ctx, func(st *state) (entries []entry, err error) {
		for _, v := range versions {
			if x := st.subjects[v.Subject]; x != nil && x.find(v.Number) != nil && x.find(v.Number).ID == v.ID {
				continue
			}
			e, err := schemaEntry(v, false)
			if err != nil {
				return nil, err
			}
			entries = append(entries, e)
		}
		return entries, nil
	})
}
