package ddl

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/views/catalog"
)

// relationLevels has the cluster level that introduced an option of relations, by its name or by "name=value". Every member must have that
// level to read a definition with the option. A test fails for a new option that is missing here.
var relationLevels = map[string]int{
	catalog.KeyOption: log.LevelChecked, catalog.EventIDOption: log.LevelChecked, catalog.TagsOption: log.LevelChecked,
	catalog.SystemColumnsOption + "=true": log.LevelChecked, mapping.Delimiter: log.LevelChecked,
	"format=text": log.LevelChecked, "format=csv": log.LevelChecked,

	catalog.DateOrderOption: log.LevelOwnSettings,
	// A member of this level ignores the option and lets records pass, so it can be set before the upgrade has ended.
	catalog.TriggersOption: log.LevelOwnSettings,
}

// publicationLevels is the same for publications.
var publicationLevels = map[string]int{
	"partition_by": log.LevelChecked, "on_fault": log.LevelChecked, "format=protobuf": log.LevelChecked,
	catalog.KeyOption: log.LevelChecked, catalog.PartitionColumn: log.LevelChecked, catalog.TimestampColumn: log.LevelChecked,
	catalog.HeadersColumn: log.LevelChecked, catalog.TopicColumn: log.LevelChecked, catalog.ValueColumn: log.LevelChecked,
}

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
