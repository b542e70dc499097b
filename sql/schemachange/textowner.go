package schemachange

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/views/catalog"
)

// textOwner is an object that has a stored SQL text, such as a default or a view's query.
type textOwner struct {
	name string            // the object's description in messages
	drop string            // the statement that drops it
	view *catalog.Relation // the object itself, if the text is the query of a view
}

// noDomain makes textUser skip no domain.
const noDomain delta.RelationID = 0

// textUser returns the owner of a stored text that has a property, or nil. It skips the domain with the id except.
func textUser(snap *catalog.Snapshot, except delta.RelationID, property func(bind.Text) bool) *textOwner {
	uses := func(t bind.Text) bool {
		isCopy := t.Part == bind.DomainCheckPart // The domain has the original.
		isOfDroppedIndex := t.Part == bind.IndexPart && t.Name == ""
		return !isCopy && !isOfDroppedIndex && property(t)
	}
	for _, domain := range snap.Types() {
		if domain.Domain == nil || domain.ID == except {
			continue
		}
		_, texts := bind.DomainTexts(domain, snap.Enums())
		name := sql.Quote(domain.Schema) + "." + sql.Quote(domain.Name)
		if i := slices.IndexFunc(texts, uses); i >= 0 && texts[i].Part == bind.CheckPart {
			return &textOwner{name: "constraint " + texts[i].Name, drop: "ALTER DOMAIN " + name + " DROP CONSTRAINT " + sql.Quote(texts[i].Name)}
		} else if i >= 0 {
			return &textOwner{name: "type " + domain.Name, drop: "DROP DOMAIN " + name + " CASCADE"}
		}
	}
	for _, r := range snap.Relations() {
		if r.Kind == catalog.System {
			continue
		}
		_, texts := bind.Texts(r)
		if i := slices.IndexFunc(texts, uses); i >= 0 {
			return ownerOfText(texts[i])
		}
	}
	return nil
}

// ownerOfText returns the object that a stored text of a relation belongs to.
func ownerOfText(t bind.Text) *textOwner {
	schema, part := sql.Quote(t.Of.Schema)+".", sql.Quote(t.Name)
	relation, of := schema+sql.Quote(t.Of.Name), t.Of.Kind.Word()+" "+t.Of.Name
	switch t.Part {
	case bind.DefaultPart:
		return &textOwner{name: "default value for column " + t.Name + " of " + of, drop: "ALTER TABLE " + relation + " ALTER " + part + " DROP DEFAULT"}
	case bind.GeneratedPart:
		return &textOwner{name: "column " + t.Name + " of " + of, drop: "ALTER TABLE " + relation + " DROP COLUMN " + part + " CASCADE"}
	case bind.CheckPart:
		return &textOwner{name: "constraint " + t.Name + " on " + of, drop: "ALTER TABLE " + relation + " DROP CONSTRAINT " + part}
	case bind.IndexPart:
		return &textOwner{name: "index " + t.Name, drop: "DROP INDEX " + schema + part}
	case bind.TriggerPart:
		return &textOwner{name: "trigger " + t.Name + " on " + of, drop: "DROP TRIGGER " + part + " ON " + relation}
	case bind.PolicyPart:
		return &textOwner{name: "policy " + t.Name + " on " + of, drop: "DROP POLICY " + part + " ON " + relation}
	}
	return &textOwner{name: of, drop: "DROP " + t.Of.Kind.Word() + " " + relation + " CASCADE", view: t.Of}
}
