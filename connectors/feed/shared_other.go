//go:build !linux

package feed

import "os"

func memoryFile([]byte) *os.File { return nil }
