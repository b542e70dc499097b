package overkafka

import (
	"errors"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/server/node/datadir"
)

func TestASnapshotIsKeptWhileAChildMayStartFromIt(t *testing.T) {
	damage := errors.New("a file is damaged")
	for name, c := range map[string]struct {
		checkErr error
		senders  int
		age      time.Duration
		isKept   bool
	}{
		"sound":                  {isKept: true},
		"sound and forgotten":    {age: keepSplit + time.Minute},
		"damaged":                {checkErr: damage},
		"damaged and still sent": {checkErr: damage, senders: 1, isKept: true},
	} {
		t.Run(name, func(t *testing.T) {
			isClosed := false
			image := backup.Image{Close: func() error {
				isClosed = true
				return nil
			}}
			splits := keptSplits{of: map[int32]*keptSplit{4: {
				snapshot: &datadir.Snapshot{Image: image},
				asked:    time.Now().Add(-c.age),
				senders:  c.senders,
				check:    func() error { return c.checkErr },
			}}}
			splits.removeUnneeded(nil)
			if isListed := splits.of[4] != nil; isListed != c.isKept || isClosed == c.isKept {
				t.Errorf("listed: %t, closed: %t, but it should be kept: %t", isListed, isClosed, c.isKept)
			}
		})
	}
}
