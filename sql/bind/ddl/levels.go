package ddl

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/bind"
)

// relationLevels has the cluster level that introduced an option of relations, by its name or by "name=value". Every member must have that
// level to read a definition with the option. A test fails for a new option that is missing here.
// It lacks what the previous release reads, because no older member can be in the cluster.
var relationLevels = map[string]int{
	mapping.KeyFormat + "=" + mapping.ParsedKeys:    log.LevelExact,
	mapping.KeyFormat + "=" + mapping.UndecidedKeys: log.LevelExact,
	mapping.IgnoredFields:                           log.LevelExact,
}

// publicationLevels is the same for publications.
var publicationLevels = map[string]int{"authorization": log.LevelExact}

// NeedOfRelationOptions returns what the options of a relation need.
func NeedOfRelationOptions(options map[string]string) bind.Need {
	return needOfOptions(relationLevels, options)
}

// NeedOfPublicationOptions returns what the options of a publication need.
func NeedOfPublicationOptions(options map[string]string) bind.Need {
	return needOfOptions(publicationLevels, options)
}

func needOfOptions(levels map[string]int, options map[string]string) (need bind.Need) {
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if value := options[name]; value != "" {
			need.Raise(bind.Need{Level: levels[name], What: "the parameter " + name})
			need.Raise(bind.Need{Level: levels[name+"="+value], What: name + " = '" + value + "'"})
		}
	}
	return need
}
