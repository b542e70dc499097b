package datadir

import "github.com/miracledb/miracledb/internal/vfs"

// undecided is the text of PausedSignal in a copy of which the operator has not said whether it replaces its original. It may be the real
// server, so its backups count like any other. The file of a rehearsal or a branch is empty.
const undecided = "Remove this file and restart the server once the original has stopped for good.\n"

// IsRehearsal reports whether the directory is a paused copy that is known not to be the real server.
func (d *Dir) IsRehearsal() bool { return d.Paused && d.PauseText != undecided }

func (d *Dir) pause(text string) error {
	d.Paused, d.PauseText = true, text
	return vfs.Replace(d.FS, d.Join(PausedSignal), []byte(text))
}

func (d *Dir) readPause() error {
	if d.Paused = d.Has(PausedSignal); !d.Paused {
		return nil
	}
	text, err := vfs.ReadFile(d.FS, d.Join(PausedSignal))
	d.PauseText = string(text)
	return err
}
