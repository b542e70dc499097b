package raftmember

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/sql/schemachange"
)

// checkFounder refuses to make a single node's directory the first member of a cluster if that would stop materialized views. It comes before
// the directory changes, so the node can still start alone.
func (r *raftMember) checkFounder() (err error) {
	if !r.Dir.Has(backup.LogFolder) || r.Dir.Follows("") != nil { // OpenLog reports a directory of another mode
		return nil
	}
	options := r.PlainLog
	options.Dir = r.Dir.LogOptions().Dir
	l, err := broker.Open(options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	definitions, err := mode.ReadCatalog(l, l.End())
	if err != nil {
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
