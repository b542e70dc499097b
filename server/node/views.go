package node

import (
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
)

// onViewStopped logs why a view has stopped, with the stack if it was a panic.
func (n *Node) onViewStopped(rel *catalog.Relation, hasPast bool, err error) {
	args := []any{"view", rel.Name, "error", err}
	if stack := errs.StackOf(err); stack != "" {
		args = append(args, "stack", stack)
	}
	n.slog.Error("a materialized view has stopped following", args...)
	n.parts.ViewStopped(hasPast)
}

func (n *Node) logEngineFailure(err error) {
	n.slog.Error("the analytical engine has failed; the row executor answers until it runs again", "error", err)
}
