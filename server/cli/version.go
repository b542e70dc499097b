package cli

import (
	"cmp"
	"runtime/debug"
)

// release is set by the linker: see the Makefile and deploy/package.sh.
var release string

// version names this build: the release, or else the module version that the go command derived from the repository.
func version() string {
	derived := ""
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "(devel)" {
		derived = info.Main.Version
	}
	return cmp.Or(release, derived, "development")
}
