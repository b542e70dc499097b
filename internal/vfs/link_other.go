//go:build !linux

package vfs

import "errors"

func renameNoReplace(string, string) error { return errors.ErrUnsupported }
