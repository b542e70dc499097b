package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/sql/schemachange"
)

// checkFounder refuses to make a single node's directory the first member of a cluster if that would stop materialized views. It comes before
// the directory changes, so the node can still start alone.
func (r *raftMember) checkFounder() (err error) {
	if !r.dir.has(backup.LogFolder) || r.dir.follows("") != nil { // openLog reports a directory of another mode
		return nil
	}
	options := r.config.Log
	options.Dir = r.dir.logOptions().Dir
	l, err := broker.Open(options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	definitions := newCatalog()
	if err := apply.ReadCatalog(&runner.Options{Log: l, Catalog: definitions}, l.End()); err != nil {
		return err
	}
	var stopped []string
	for view, reason := range schemachange.Unreplicable(definitions.Current()) {
		stopped = append(stopped, fmt.Sprintf("%s.%s (%v)", view.Schema, view.Name, reason))
	}
	slices.Sort(stopped)
	if len(stopped) == 0 {
		return nil
	}
	return errs.New(errs.Unsupported, "--cluster would stop these materialized views, and the views that read them: %s", strings.Join(stopped, "; ")).
		WithHint("Nothing was changed. Start without --cluster, and drop or replace them: store the function's result in a table, or use a plain view.")
}
