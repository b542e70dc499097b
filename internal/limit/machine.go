package limit

import (
	"io/fs"
	"math"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

const (
	// unknownMachine is assumed where /proc/meminfo cannot be read.
	unknownMachine = 4 * GiB
	// threadStacks is about what RLIMIT_DATA counts for the stacks of threads, which are hardly touched.
	threadStacks = 128 * MiB
	// reservedAddresses is about what RLIMIT_AS counts for the program and for the address space that Go and malloc reserve.
	reservedAddresses = 2 * GiB
)

// Machine is the memory that this process can use: the least of the machine's, of its control group's limit, and of what its
// resource limits leave.
func Machine() Bytes {
	return min(machine(os.DirFS("/")), rlimit(syscall.RLIMIT_DATA, threadStacks), rlimit(syscall.RLIMIT_AS, reservedAddresses))
}

// rlimit is a soft resource limit less an overhead, which takes at most three quarters of it.
func rlimit(resource int, overhead Bytes) Bytes {
	var r syscall.Rlimit
	if syscall.Getrlimit(resource, &r) != nil || r.Cur > math.MaxInt64 {
		return math.MaxInt64
	}
	return max(Bytes(r.Cur)-overhead, Bytes(r.Cur)/4)
}

// machine reads the machine's memory and the limits of control groups below the root of a file system.
func machine(root fs.FS) Bytes {
	least := unknownMachine
	for _, f := range fieldsOf(root, "proc/meminfo") {
		if len(f) >= 2 && f[0] == "MemTotal:" {
			if kb, err := strconv.ParseInt(f[1], 10, 64); err == nil {
				least = Bytes(kb) * KiB
			}
		}
	}
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // a system without control groups has no such file
	for line := range strings.Lines(string(groups)) {
		// A line is ID:CONTROLLERS:PATH. That of cgroup v2 has no controllers.
		switch f := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(f) < 3:
		case f[1] == "":
			least = min(least, groupLimit(root, "sys/fs/cgroup", f[2], "memory.max"), groupLimit(root, "sys/fs/cgroup", f[2], "memory.high"))
		case slices.Contains(strings.Split(f[1], ","), "memory"):
			least = min(least, groupLimit(root, "sys/fs/cgroup/memory", f[2], "memory.limit_in_bytes"))
		}
	}
	return least
}

// groupLimit is the least limit of a control group and its ancestors. A container has its own group mounted as the root, so
// the group's path may not exist.
func groupLimit(root fs.FS, mount, group, file string) Bytes {
	least := Bytes(math.MaxInt64)
	for dir := path.Clean("/" + group); ; dir = path.Dir(dir) {
		if lines := fieldsOf(root, path.Join(mount, dir, file)); len(lines) == 1 && len(lines[0]) == 1 {
			if n, err := strconv.ParseInt(lines[0][0], 10, 64); err == nil && n > 0 { // "max" is no limit
				least = min(least, Bytes(n))
			}
		}
		if dir == "/" {
			return least
		}
	}
}

// fieldsOf returns the words of each line of a file, and nothing for a file that cannot be read.
func fieldsOf(root fs.FS, name string) (lines [][]string) {
	text, _ := fs.ReadFile(root, name)
	for line := range strings.Lines(string(text)) {
		lines = append(lines, strings.Fields(line))
	}
	return lines
}
