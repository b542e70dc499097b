package checkpoint

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/miracledb/miracledb/internal/vfs"
)

// The second image shares only its beginning with the first, so most of the first pack is garbage.
func TestImageOutlivesASparsePack(t *testing.T) {
	fs, random, saved := vfs.NewMem(), rand.NewChaCha8([32]byte{}), pieces{}
	image := make([]byte, 6<<20)
	_, _ = random.Read(image)
	for i, dir := range []string{"first", "second"} {
		_, _ = random.Read(image[1<<20:])
		w := saved.beginNext(fs, dir)
		stored, err := w.Store(image[:(i+1)*3<<20])
		if err := errors.Join(err, w.Splice(stored), w.finish()); err != nil {
			t.Fatal(err)
		}
		if saved = w.movedTo(dir); len(saved.countLiveBytes()) != i+1 || !saved.beginNext(fs, "next").Has(stored) {
			t.Errorf("the %s image, in the packs %v, must be stored again", dir, saved.countLiveBytes())
		}
	}
}
