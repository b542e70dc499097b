//go:build !unix

package columnar

import "errors"

// mmap always fails on this system, so the caller reads the file into memory instead.
func mmap(uintptr, int64) ([]byte, error) { return nil, errors.ErrUnsupported }

func munmap([]byte) error { return nil }
