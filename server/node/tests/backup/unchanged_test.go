package backup_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// A file is rewritten between two backups, and keeps its size, inode and time. The second backup must read it wherever that can happen by
// chance.
func TestWhenABackupTrustsTheMetadataOfAFile(t *testing.T) {
	t.Parallel()
	const name = "features/probe"
	for _, c := range []struct {
		name         string
		age          time.Duration
		anotherPlace bool
		want         string
	}{
		{name: "an old file is not read", age: time.Hour, want: "old"},
		{name: "a file may change again within one tick of its clock", age: -time.Hour, want: "new"},
		{name: "another member has another file", age: time.Hour, anotherPlace: true, want: "new"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			repo, s := fixture.NewRepo(t), nodetest.Start(t)
			nodetest.Exec(t, s.Connect(t), "CREATE TABLE t (n int)")
			s.Stop(t)
			modified := time.Now().Add(-c.age)
			writeAndBackUp := func(data, text string) *backup.Manifest {
				path := filepath.Join(data, name)
				err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600), os.Chtimes(path, modified, modified))
				if err != nil {
					t.Fatal(err)
				}
				m, err := node.BackupStopped(t.Context(), data, backup.CreateOptions{Store: repo})
				if err != nil {
					t.Fatal(err)
				}
				return m
			}
			data := s.Data
			writeAndBackUp(data, "old")
			if c.anotherPlace {
				data = fixture.MustRestore(t, repo, time.Time{})
				path := filepath.Join(data, name)
				if err := errors.Join(os.Remove(path), os.Link(filepath.Join(s.Data, name), path)); err != nil {
					t.Fatal(err)
				}
			}
			second := writeAndBackUp(data, "new")
			restored := filepath.Join(t.TempDir(), "copy")
			_, err := node.Restore(t.Context(), backup.RestoreOptions{TakeOver: true, Store: repo, Data: restored, Backup: second.ID, Target: backup.Target{Latest: true}})
			if err != nil {
				t.Fatal(err)
			}
			got, err := os.ReadFile(filepath.Join(restored, name))
			if string(got) != c.want {
				t.Errorf("the restored file has %q, want %q: %v", got, c.want, err)
			}
		})
	}
}
