package simulation

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// migrationEvery is the interval of the seeds whose History migrates the pipeline, instead of working on the other relations.
const migrationEvery = 6

// addMigrations adds the operations of such a History. It uses a few views with all that they need, and some of the productions.
func (g *generator) addMigrations() {
	// Neither the definitions of a whole migration nor the batches of a publication fit into a small journal file.
	g.history[0].Words = slices.DeleteFunc(g.history[0].Words, func(word string) bool { return word == "small-journal" })
	for range 2 + g.IntN(3) {
		g.views = append(g.views, g.oneOf(liveViews...))
		g.roles = appendNeeded(g.roles, g.views[len(g.views)-1])
	}
	for _, name := range g.some(slices.Sorted(maps.Keys(productions)), 65) {
		if len(g.subjectsOf(name)) > 0 {
			g.grammar = append(g.grammar, slices.Repeat([]string{name}, productions[name].weight)...)
		}
	}
	g.fillPipeline()
	for _, view := range g.views {
		g.add("migrate lenient create(%s,%d)", view, g.IntN(forms))
	}
	if g.chance(50) {
		for range 1 + g.IntN(3) {
			g.add("migrate feed(%s,%d)", g.oneOf(g.view(), g.oneOf(g.subjectsOf("feed")...)), g.IntN(forms))
		}
	}
	for range g.IntN(6) {
		g.watch()
	}
	steps := slices.DeleteFunc(slices.Clone(migrationFaults), func(step) bool { return g.chance(50) })
	steps = append(steps, step{50, (*generator).migrate}, step{12, (*generator).fillPipeline}, step{2, (*generator).watch})
	for range 12 + g.IntN(14) {
		g.draw(steps).add(g)
	}
	if slices.Contains(g.grammar, "pause") {
		g.add("resume")
	}
	if g.chance(50) {
		g.restart()
	}
}

// forms is a multiple of most numbers of forms and variants.
const forms = 60

// migrationFaults are the steps that come between migrations.
var migrationFaults = []step{
	{5, (*generator).restart},
	{3, (*generator).crash},
	{4, func(g *generator) {
		g.add("flush %s", g.oneOf("checkpoint", "checkpoint", "tables", "views", "columnar"))
	}},
	{2, func(g *generator) { g.add("forget %s", g.maybe("kill")) }},
	{2, func(g *generator) { g.add("stop %s for=%s", g.member(), g.oneOf("0s", "5s", "2h")) }},
	{2, func(g *generator) { g.add("sleep for=%s", g.oneOf("100ms", "4s", "35s")) }},
	{2, func(g *generator) { g.add("cut %s %s", g.member(), g.maybe("deaf")) }},
	{3, (*generator).slow},
	{1, (*generator).fill},
	{1, func(g *generator) { g.add("churn") }},
	{2, (*generator).regretMigrations},
	{2, (*generator).crashInMigration},
}

// subjectsOf returns the subjects of a production that the History uses.
func (g *generator) subjectsOf(name string) []string {
	return slices.DeleteFunc(slices.Clone(productions[name].subjects), func(role string) bool { return !slices.Contains(g.roles, role) })
}

func (g *generator) statement(name string) string {
	subjects := g.subjectsOf(name)
	if view := g.view(); slices.Contains(subjects, view) && g.chance(40) {
		subjects = []string{view}
	}
	return fmt.Sprintf("%s(%s,%d)", name, g.oneOf(subjects...), g.IntN(forms))
}

// fillPipeline writes to most tables and streams.
func (g *generator) fillPipeline() {
	words := []string{"lenient"}
	for _, role := range g.some(g.subjectsOf("insert"), 80) {
		words = append(words, fmt.Sprintf("insert(%s,%d)", role, g.IntN(forms)))
		if slices.Contains(pipelineStreams, role) && g.chance(50) {
			words = append(words, fmt.Sprintf("send(%s,%d)", role, 2*g.IntN(forms)))
		}
	}
	g.add("migrate %s", strings.Join(words, " "))
}

// transaction returns the words of one to five statements.
func (g *generator) transaction() string {
	var words []string
	for range 1 + g.IntN(3) + g.IntN(2)*g.IntN(3) {
		words = append(words, g.statement(g.oneOf(g.grammar...)))
	}
	if g.chance(20) {
		end := 1 + g.IntN(len(words))
		words = slices.Insert(slices.Insert(words, end, "back"), g.IntN(end), "savepoint")
	}
	if g.chance(5) {
		words = slices.Insert(words, 1+g.IntN(len(words)), "checkpoint")
	}
	return strings.Join(slices.Concat(g.some([]string{"lenient"}, 70), words), " ")
}

func (g *generator) migrate() {
	switch n := g.IntN(100); {
	case n < 7:
		g.add("migrate %s abort", g.transaction())
	case n < 14:
		g.add("migrate %s %s after=%d", g.transaction(), g.maybe("power"), 1+g.IntN(1<<g.IntN(6)))
	default:
		g.add("migrate %s", g.transaction())
	}
	if g.chance(25) {
		g.fillPipeline()
	}
	if g.chance(55) {
		g.add("inspect")
	}
}

// crashInMigration ends the server while a slow disk holds up the work that follows a commit.
func (g *generator) crashInMigration() {
	g.slow()
	g.add("migrate %s background", g.transaction())
	g.add("sleep for=%s", g.oneOf("1ms", "10ms", "100ms"))
	if g.chance(25) {
		g.add("stop")
		return
	}
	g.add("crash %s %s", g.oneOf("kill", "power"), g.maybe("all"))
}

// regretMigrations restores a copy that must replay some migrations, and leave out others.
func (g *generator) regretMigrations() {
	if !g.history[0].has("archive") {
		g.add("backup %s", g.maybe("background"))
	}
	g.migrate()
	g.migrate()
	g.add("mark")
	g.migrate()
	g.add("restore %s %s", g.oneOf("mark", "mark", "latest"), g.oneOf("", "paused", "member"))
}

func (g *generator) watch() {
	relations := slices.DeleteFunc(slices.Clone(allRelations), func(role string) bool { return !slices.Contains(g.roles, role) })
	role, variant := g.oneOf(g.view(), g.oneOf(relations...)), g.IntN(2)*g.IntN(2)
	if slices.Contains(storedRelations, role) {
		variant = g.IntN(len(watchedQueries))
	}
	g.add("watch %s variant=%d %s %s", role, variant, g.maybe("pause=20ms"), g.maybe("quota=1"))
}
