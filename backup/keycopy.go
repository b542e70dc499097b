package backup

import (
	"bytes"
	"context"

	"github.com/miracledb/miracledb/internal/errs"
)

// Nothing can be decrypted without the object keyObject, so a repository has a second object with the same bytes.

const keyCopyObject = keyObject + copySuffix

// readKeyObjects returns the key object and its copy; nil: it is missing or cannot be read.
func readKeyObjects(ctx context.Context, s Store) (first, second []byte, err error) {
	first, err = getWhole(ctx, s, keyObject, maxLease)
	if err == nil || errs.Is(err, errs.Corrupt) {
		second, err = getWhole(ctx, s, keyCopyObject, maxLease)
	}
	if errs.Is(err, errs.Corrupt) {
		err = nil
	}
	return first, second, err
}

// supersedes reports whether the key object is a later version than its copy, and not a damaged one. An earlier release changes the
// key without the copy, and the former key must not open the repository then. Two versions share neither their salt nor their tag.
func supersedes(first, second []byte) bool {
	return len(first) == len(second) && len(first) > cipherHeader && bytes.HasPrefix(first, []byte(cipherMagic)) &&
		!bytes.Equal(first[:cipherHeader], second[:cipherHeader]) && !bytes.Equal(first[cipherHeader:], second[cipherHeader:])
}

// unwrap returns the repository's own key, and the object that had it. own is nil if k opens neither object.
func (k Key) unwrap(first, second []byte) (own Key, wrapped []byte) {
	if own, ok := k.decrypt(keyObject, bytes.Clone(first)); ok {
		return own, first
	}
	if own, ok := k.decrypt(keyObject, bytes.Clone(second)); ok && !supersedes(first, second) {
		return own, second
	}
	return nil, nil
}

// repairKey rewrites whichever key object is lost or damaged, and reports whether it had to rewrite the first one. It follows a Rekey
// that has happened since the repository was unlocked.
func (e *encrypted) repairKey(ctx context.Context) (repaired bool, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	first, second, err := readKeyObjects(ctx, e.Store)
	if err != nil {
		return false, err
	}
	for _, found := range [][]byte{first, second} {
		if supersedes(found, e.mu.wrapped) {
			e.mu.wrapped = found
		}
		if bytes.Equal(found, e.mu.wrapped) {
			break
		}
	}
	if repaired = !bytes.Equal(first, e.mu.wrapped); repaired {
		err = e.Store.Put(ctx, keyObject, e.mu.wrapped)
	}
	if err == nil && !bytes.Equal(second, e.mu.wrapped) {
		err = e.Store.Put(ctx, keyCopyObject, e.mu.wrapped)
	}
	return repaired, err
}
