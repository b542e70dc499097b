package bench

import (
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// measureDisk returns the sizes of a server's directories. A member's journal is held against its bound instead: it keeps a gibibyte for
// members that lag, which this load takes a day to write.
func (l *soakLoad) measureDisk(s *server) (map[string]int64, error) {
	const journal, largestJournal = "log/journal", 3 << 29
	sizes := measureDirectories(s.dir)
	if l.members == nil {
		return sizes, nil
	}
	if sizes[journal] > largestJournal {
		return nil, fmt.Errorf("the journal of %s has grown to %d MiB", s.dir, sizes[journal]>>20)
	}
	delete(sizes, journal)
	return sizes, nil
}

// measureDirectories adds up files by the first two levels of their directories. A running server may be removing some.
func measureDirectories(root string) map[string]int64 {
	sizes := map[string]int64{}
	_ = filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.IsDir() {
			return nil
		}
		dir, err := filepath.Rel(root, filepath.Dir(path))
		levels := strings.Split(filepath.ToSlash(dir), "/")
		sizes[strings.Join(levels[:min(len(levels), 2)], "/")] += info.Size()
		return err
	})
	return sizes
}

// describeGrownDirectories names the directories that are larger in the last quarter than in the third, also if the sum has passed its check.
func describeGrownDirectories(quarters [4]soakFigures) (notes []string) {
	const slackMiB = 0.05
	for _, dir := range slices.Sorted(maps.Keys(quarters[3].directories)) {
		var sizes [len(quarters)]float64
		for q := range quarters {
			sizes[q] = quarters[q].directories[dir]
		}
		if checkGrowth(sizes[2], sizes[3], slackMiB) != nil {
			notes = append(notes, fmt.Sprintf("directory %s has grown: %.2f MiB by quarter", dir, sizes))
		}
	}
	return notes
}
