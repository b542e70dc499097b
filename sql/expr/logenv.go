package expr

import (
	"context"
	"path/filepath"
	"sync"

	"github.com/miracledb/miracledb/log"
)

// LogEnv is an Env that also gives access to the log, for functions that work on records rather than rows (features/zk). The sessions of a
// server implement it.
type LogEnv interface {
	Env
	Log() log.Log
	// Folder is where a feature keeps files that it finds again after a restart; "" when the server has none. The
	// feature makes it when it needs it.
	Folder(feature string) string
	// Context ends with the running statement.
	Context() context.Context
	// Peers reports whether the server is a member of a cluster, and whether another node writes its log.
	Peers() (replicated, follows bool)
}

// members are the Member functions of the features, by name.
var members = map[string]func(context.Context, log.Log, string){}

// RunMembers runs the Member function of each feature until ctx ends. folder has the folders of the features.
func RunMembers(ctx context.Context, l log.Log, folder string) {
	var running sync.WaitGroup
	for name, member := range members {
		running.Go(func() { member(ctx, l, filepath.Join(folder, name)) })
	}
	<-ctx.Done()
	running.Wait()
}
