package backup

import (
	"archive/tar"
	"context"
	"io"
	"iter"

	"github.com/miracledb/miracledb/internal/vfs"
)

// blockReader reads the contents of blocks as one stream.
type blockReader struct {
	next func() (contents, bool)
	rest []byte
}

func (r *blockReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		c, ok := r.next()
		if !ok {
			return 0, io.EOF
		}
		if c.err != nil {
			return 0, c.err
		}
		r.rest = c.raw
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// unpackTar writes the files of a snapshot of manifest format 2.
func (w *installer) unpackTar(ctx context.Context, blocks []Block) error {
	next, stop := iter.Pull(w.fetch(ctx, blocks))
	defer stop()
	archive := tar.NewReader(&blockReader{next: next})
	for {
		h, err := archive.Next()
		if err == io.EOF {
			return nil
		}
		if err == nil && h.Typeflag != tar.TypeDir {
			err = w.write(h.Name, func(f vfs.File) error {
				_, err := io.CopyN(f, archive, h.Size)
				return err
			})
		}
		if err != nil {
			return err
		}
	}
}
