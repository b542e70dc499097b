package feed

import (
	"os"

	"golang.org/x/sys/unix"
)

// memoryFile returns an anonymous file with these contents; nil if the system has no room for one.
func memoryFile(contents []byte) *os.File {
	fd, err := unix.MemfdCreate("miracledb-feed", unix.MFD_CLOEXEC)
	if err != nil {
		return nil
	}
	f := os.NewFile(uintptr(fd), "miracledb-feed")
	if _, err := f.Write(contents); err != nil {
		_ = f.Close()
		return nil
	}
	return f
}
