package malloc

/*
#include <stdlib.h>
#ifdef __GLIBC__
#include <malloc.h>
#define CAN_TRIM 1

// This must run before Go starts its threads, each of which takes an arena at once.
__attribute__((constructor)) static void useOneArena(void) {
	if (!getenv("MALLOC_ARENA_MAX")) mallopt(M_ARENA_MAX, 1);
}
static void trim(void) { malloc_trim(0); }
#else
#define CAN_TRIM 0
static void trim(void) {}
#endif
*/
import "C"

import (
	"os"
	"runtime"
	"strconv"
)

// CanTrim says that Trim has an effect.
const CanTrim = C.CAN_TRIM == 1

// Trim returns the pages that hold only freed memory to the operating system.
func Trim() { C.trim() }

// ParallelEnviron returns the environment for a child process whose threads allocate all the time. The child has glibc's usual number of arenas.
func ParallelEnviron() []string {
	return append([]string{"MALLOC_ARENA_MAX=" + strconv.Itoa(8*runtime.NumCPU())}, os.Environ()...) // in exec.Cmd the last value of a name counts
}
