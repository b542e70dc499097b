package checkpoint

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/processors"
)

func writing(b []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(b)
		return err
	}
}

// The image is stored in the middle of the first checkpoint. The second knows it only by its name.
func TestImageIsSplicedByItsName(t *testing.T) {
	fs, saved := vfs.NewMem(), pieces{}
	image := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(image)
	var name processors.Saved
	for _, dir := range []string{"first", "second"} {
		w := saved.beginNext(fs, dir)
		err := writing([]byte("before "))(w)
		if err == nil && !w.Has(name) {
			name, err = w.Store(writing(image))
		}
		if err := errors.Join(err, w.Splice(name), writing([]byte(dir))(w), w.finish()); err != nil {
			t.Fatal(err)
		}
		saved = w.movedTo(dir)
		got, err := io.ReadAll(&pieceReader{fs: fs, pieces: saved})
		if err != nil || !bytes.Equal(got, slices.Concat([]byte("before "), image, []byte(dir))) {
			t.Fatalf("the %s checkpoint has %d bytes: %v", dir, len(got), err)
		}
		if dir == "second" && w.size != int64(len(dir)) {
			t.Errorf("the second checkpoint has written %d bytes", w.size)
		}
	}
}

// The second image shares only its beginning with the first, so most of the first pack is garbage.
func TestImageOutlivesASparsePack(t *testing.T) {
	fs, random, saved := vfs.NewMem(), rand.NewChaCha8([32]byte{}), pieces{}
	image := make([]byte, 6<<20)
	_, _ = random.Read(image)
	for i, dir := range []string{"first", "second"} {
		_, _ = random.Read(image[1<<20:])
		w := saved.beginNext(fs, dir)
		stored, err := w.Store(writing(image[:(i+1)*3<<20]))
		if err := errors.Join(err, w.Splice(stored), w.finish()); err != nil {
			t.Fatal(err)
		}
		if saved = w.movedTo(dir); len(saved.countLiveBytes()) != i+1 || !saved.beginNext(fs, "next").Has(stored) {
			t.Errorf("the %s image, in the packs %v, must be stored again", dir, saved.countLiveBytes())
		}
	}
}
