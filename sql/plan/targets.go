package plan

import "github.com/miracledb/miracledb/views/catalog"

// targeting is a statement that changes relations other than the Target of a Modification.
type targeting interface{ targets() []*catalog.Relation }

func (s *Insert) targets() []*catalog.Relation   { return boundTargets(s.With) }
func (s *Update) targets() []*catalog.Relation   { return boundTargets(s.With) }
func (s *Delete) targets() []*catalog.Relation   { return boundTargets(s.With) }
func (s *Merge) targets() []*catalog.Relation    { return boundTargets(s.With) }
func (s *Truncate) targets() []*catalog.Relation { return s.Tables }

func (s *Alter) targets() []*catalog.Relation { return []*catalog.Relation{s.Old} }

func (s *Copy) targets() []*catalog.Relation {
	if !s.From {
		return nil
	}
	return []*catalog.Relation{s.Table}
}

func (s *Explain) targets() []*catalog.Relation {
	if !s.Analyze {
		return nil
	}
	return Targets(s.Statement)
}

// Targets returns the relations that a statement changes, their rows or their definitions, also inside WITH. Only the session knows those of EXECUTE.
func Targets(s Statement) (targets []*catalog.Relation) {
	if m, ok := s.(Modification); ok {
		targets = append(targets, m.Target())
	}
	if t, ok := s.(targeting); ok {
		targets = append(targets, t.targets()...)
	}
	Walk(s.Input(), func(n Node) bool {
		if w, ok := n.(*With); ok {
			targets = append(targets, boundTargets(w.Bindings)...)
		}
		return true
	})
	return targets
}

func boundTargets(bindings []*Binding) (targets []*catalog.Relation) {
	for _, b := range bindings {
		if b.Modify != nil {
			targets = append(targets, Targets(b.Modify)...)
		}
	}
	return targets
}
