package simulation

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// The ranges of keys are small, so that changes meet.
const (
	teams    = 4
	accounts = 12
	keys     = 4
)

// generator makes one History.
type generator struct {
	*rand.Rand
	withOpen bool
	history  History
	focus    focus
	// views, changes and steps are those that this History uses.
	views, changes []string
	steps          []step
	// roles are the objects of the pipeline that it uses, and grammar has each of its productions as often as its weight says.
	roles, grammar []string
}

// focus is a relation with what concerns it. Most of a History works on one, so that its views, readers and faults meet the same rows.
type focus struct {
	relation               string
	changes, subscriptions []string
}

var focuses = []focus{
	{"accounts", []string{"put", "put", "put", "delete", "load"}, []string{"accounts", "visible", "totals", "leaders"}},
	{"clicks", []string{"click", "click", "click", "burst"}, []string{"clicks"}},
	{"ledger", []string{"event", "event", "event", "event"}, []string{"events", "history", "handler", "account"}},
	{"items", []string{"order", "order", "order", "cancel", "cancel", "recode", "item", "item", "item", "item", "item"}, []string{"orders", "items"}},
}

// step adds some operations.
type step struct {
	weight int
	add    func(*generator)
}

// Generate returns the History of a seed. Without withOpen it avoids the faults that are known and not fixed.
// Each History uses only some of the steps, views and changes, so that their combinations
// come up often enough to meet a fault (Groce et al., "Swarm Testing", 2012).
func Generate(seed uint64, withOpen bool) History {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0x5eed)), withOpen: withOpen}
	options := g.some(slices.Sorted(maps.Keys(sizes)), 25)
	options = append(options, g.some([]string{"archive", "tier", "policy-function", "slow-views", "idempotent", "moments"}, 35)...)
	options = append(options, g.some([]string{"cluster"}, 12)...)
	g.add("setup partitions=%d %s", 1+g.IntN(3), strings.Join(options, " "))
	if seed%migrationEvery == 0 {
		g.addMigrations()
		return g.history
	}
	g.changes = append(g.some(slices.Sorted(maps.Keys(changes)), 60), "put", "click", "event")
	g.focus = focuses[g.IntN(len(focuses))]
	g.changes = append(g.changes, slices.Repeat(g.focus.changes, 3)...)
	g.chooseViews()
	g.steps = slices.DeleteFunc(slices.Clone(optionalSteps), func(step) bool { return g.chance(55) })
	g.steps = append(g.steps, step{40, (*generator).write}, step{3, (*generator).check})
	for _, name := range g.views {
		if g.chance(30) {
			g.write()
		}
		if g.chance(80) {
			g.add("create %s", name)
		}
	}
	g.addReaders()
	if g.history[0].has("policy-function") { // The option would show nothing without a subscriber whose rights change.
		g.add("subscribe visible")
		g.add("subscribe viewed")
		g.add("subscribe handler")
		g.changes = append(g.changes, "put", "put", "admit", "expel")
	}
	g.addSteps(15 + g.IntN(35))
	if g.chance(3) {
		g.add("rest")
	}
	if g.chance(50) {
		g.restart()
	}
	g.insertUpkeep()
	return g.history
}

// addReaders may add publications and subscribers that see the whole History.
func (g *generator) addReaders() {
	if g.chance(35) {
		for _, name := range g.some(append([]string{g.focus.relation}, g.views...), 80) {
			g.add("publish %s", name)
		}
	}
	for _, name := range g.some(slices.Clone(g.focus.subscriptions), 40) {
		g.subscribe(name)
	}
}

// addSteps adds so many steps, and among them some of the episodes.
func (g *generator) addSteps(count int) {
	var steps []step
	for range count {
		steps = append(steps, g.draw(g.steps))
	}
	for _, e := range episodes {
		if g.chance(e.weight) {
			steps = slices.Insert(steps, len(steps)-g.IntN(count/2), e)
		}
	}
	for _, s := range steps {
		s.add(g)
	}
}

// insertUpkeep inserts the operations that need a certain setup into the second half of a History.
func (g *generator) insertUpkeep() {
	at := len(g.history) - g.IntN(len(g.history)/2)
	rest := slices.Clone(g.history[at:])
	g.history = g.history[:at]
	finals := slices.DeleteFunc(slices.Clone(g.views), func(name string) bool { return views[name].closes == "" })
	if g.history[0].has("cluster") && len(finals) > 0 {
		g.add("break %s %s after=%d", g.oneOf(finals...), g.member(), g.IntN(2)*g.IntN(200))
	}
	if !g.history[0].has("cluster") && len(finals) > 0 && g.chance(50) {
		g.stopView(g.oneOf(finals...))
	}
	if !g.history[0].has("cluster") && g.history[0].has("tier") {
		g.stopView(tierView)
		g.check() // The view must resume before the events that it has missed expire.
	}
	if g.history[0].has("short-history") && g.chance(50) {
		g.history[0].Words = append(g.history[0].Words, g.some([]string{"short-log"}, 75)...)
		g.add("churn")
		g.add("sleep for=%s", g.oneOf("80s", "150s", "200s"))
	}
	g.history = append(g.history, rest...)
}

// stopView stops a view of a single node, which then misses some writes. A replacement or a crash may follow before any checkpoint.
func (g *generator) stopView(name string) {
	g.add("break %s", name)
	g.write()
	if g.chance(50) {
		g.add("replace %s variant=%d", name, g.IntN(4))
	}
	if g.chance(50) {
		g.restart()
	}
}

// GenerateYear returns a History that does the same work in each of some parts of a year, so that nothing may grow. The servers are down
// for the rest of each part, because their timers would take hours of real time.
func GenerateYear(options string, parts int) History {
	g := &generator{}
	g.add("setup short-history short-log %s", options)
	for part := range parts {
		g.add("sql put(1,1,%d) put(2,2,6) reading(3)", part)
		g.add("produce put(3,1,7) reading(0) reading(4)")
		g.add("drop by_team")
		g.add("create by_team")
		g.add("churn")
		g.add("sleep for=65s")
		g.add("measure")
		g.add("skip for=%dh %s", 366*24/parts, []string{"", "", "kill"}[part%3])
	}
	return g.history
}

// optionalSteps are the features and faults. To add one, give it a verb in operations and a step here.
var optionalSteps = []step{
	{6, (*generator).replace},
	{2, func(g *generator) { g.add("drop %s", g.view()) }},
	{3, func(g *generator) { g.add("create %s variant=%d %s", g.view(), g.IntN(4), g.maybe("background")) }},
	{2, func(g *generator) {
		g.add("index %s %s %s", g.oneOf(g.view(), g.view(), "accounts"), g.maybe("background"), g.maybe("concurrently"))
	}},
	{2, func(g *generator) { g.add("add-column %s", g.oneOf("accounts", "clicks", "ledger")) }},
	{4, func(g *generator) { g.add("publish %s", g.relation()) }},
	{3, func(g *generator) { g.subscribe(g.relation()) }},
	{3, func(g *generator) { g.subscribe(g.oneOf(slices.Sorted(maps.Keys(liveQueries))...)) }},
	{2, (*generator).restart},
	{3, (*generator).erase},
	{4, (*generator).restate},
	{5, func(g *generator) { g.add("%s", g.oneOf("mark", "past", "undo")) }},
	{5, (*generator).restore},
	{5, func(g *generator) { g.add("read %s %s", g.view(), g.member()) }},
	{5, func(g *generator) { g.add("sleep for=%s", g.oneOf("10ms", "100ms", "1s", "4s", "4s", "35s")) }},
	{3, func(g *generator) { g.add("stop %s for=%s", g.member(), g.oneOf("0s", "0s", "5s", "15m", "2h", "72h")) }},
	{2, func(g *generator) { g.add("forget %s", g.maybe("kill")) }},
	{4, (*generator).crash},
	{4, (*generator).interrupt},
	{2, (*generator).fill},
	{2, (*generator).slow},
	{3, func(g *generator) { g.add("kafka-overtaken click(%d,1,1) click(%d,7,12)", g.IntN(keys), g.IntN(keys)) }},
	{1, func(g *generator) {
		if seed, steps := g.IntN(1000), 4+g.IntN(12); seed%3 > 0 {
			g.add("traffic seed=%d steps=%d", seed, steps)
		} else {
			g.add("steady %s", []string{"quota commits", "commits outage", "quota full free=0", "full cut free=2000000", "cut failover", "outage full free=200000"}[steps%6])
		}
	}},
	{3, func(g *generator) { g.add("cut %s %s", g.member(), g.maybe("deaf")) }},
}

// episodes take long, so a History has each at most once. The weight is the percentage of those that have it.
var episodes = []step{
	{30, (*generator).races},
	{25, (*generator).crashRepeatedly},
	{25, (*generator).replayBriefly},
	{15, (*generator).forgetBehind},
	{15, (*generator).changeRights},
	{25, (*generator).crashBeforeCheckpoint},
	{12, (*generator).suspend},
	{8, (*generator).prune},
	{10, func(g *generator) { g.add("compact") }},
	{20, func(g *generator) { g.add("redeclare") }},
	{20, (*generator).erase},
	{25, (*generator).regret},
	{25, (*generator).replaceStalled},
	{10, (*generator).restoreAfterExpiry},
	{15, (*generator).swapBeforeCheckpoint},
}

// add appends an operation from its text.
func (g *generator) add(format string, arguments ...any) {
	words := strings.Fields(fmt.Sprintf(format, arguments...))
	g.history = append(g.history, Operation{words[0], words[1:]})
}

func (g *generator) chance(percent int) bool      { return g.IntN(100) < percent }
func (g *generator) oneOf(words ...string) string { return words[g.IntN(len(words))] }
func (g *generator) maybe(word string) string     { return g.oneOf(word, "") }
func (g *generator) view() string                 { return g.oneOf(g.views...) }
func (g *generator) relation() string             { return g.oneOf(g.view(), g.view(), g.oneOf(followedTables...)) }

// some keeps each word with a probability.
func (g *generator) some(words []string, percent int) []string {
	return slices.DeleteFunc(words, func(string) bool { return !g.chance(percent) })
}

// member names a member of a cluster, or with "" the leader.
func (g *generator) member() string {
	if !g.history[0].has("cluster") || g.chance(50) {
		return ""
	}
	return fmt.Sprint("member=", 1+g.IntN(3))
}

func (g *generator) draw(steps []step) step {
	total := 0
	for _, s := range steps {
		total += s.weight
	}
	n := g.IntN(total)
	for ; n >= steps[0].weight; steps = steps[1:] {
		n -= steps[0].weight
	}
	return steps[0]
}

// chooseViews picks a few views, each after the view that it reads.
func (g *generator) chooseViews() {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(views)), func(name string) bool { return views[name].open && !g.withOpen })
	focused := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		v := views[name]
		return !strings.Contains(v.query+views[v.needs].query, g.focus.relation)
	})
	for range 2 + g.IntN(5) {
		name := g.oneOf(g.oneOf(names...), g.oneOf(focused...), g.oneOf(focused...))
		for _, needed := range []string{views[name].needs, name} {
			if needed != "" && !slices.Contains(g.views, needed) {
				g.views = append(g.views, needed)
			}
		}
	}
	if g.history[0].has("tier") {
		g.views = append(g.views, tierView)
		g.changes = append(g.changes, "reading", "reading")
	}
}

func (g *generator) check() { g.add("check") }

// someChanges returns the words of one write.
func (g *generator) someChanges() string {
	words := make([]string, 1+g.IntN(4))
	for i := range words {
		words[i] = g.change()
	}
	return strings.Join(words, " ")
}

func (g *generator) write() {
	g.add("%s %s", g.oneOf("sql", "sql", "sql", "sql", "rollback", "produce", "produce", "produce", "kafka-commit", g.oneOf("kafka-abort", "kafka-abandon"), "http"), g.someChanges())
}

func (g *generator) change() string {
	switch name := g.oneOf(g.changes...); {
	case name == "put":
		return fmt.Sprintf("put(%d,%d,%d)", g.IntN(accounts), g.IntN(teams), g.IntN(22)-1)
	case name == "load":
		return fmt.Sprintf("load(%d,%d,%d)", g.IntN(2*accounts), 1+g.IntN(60), g.IntN(9))
	case name == "tally":
		return fmt.Sprintf("tally(%d,%d,%d)", g.IntN(accounts), 1+g.IntN(20), 1+g.IntN(8))
	case name == "delete":
		return fmt.Sprintf("delete(%d)", g.IntN(accounts))
	case name == "order", name == "cancel":
		return fmt.Sprintf("%s(%d)", name, g.IntN(orders))
	case name == "recode":
		return fmt.Sprintf("recode(%d,%d)", g.IntN(orders), g.IntN(2))
	case name == "item":
		return fmt.Sprintf("item(%d,%d)", g.IntN(3*orders), g.IntN(30))
	case name == "credit", name == "count":
		return fmt.Sprintf("%s(%d,%d)", name, g.IntN(accounts), g.IntN(teams))
	case name == "visit":
		return "visit()"
	case name == "admit", name == "expel":
		return fmt.Sprintf("%s(%d)", name, g.IntN(teams))
	case name == "burst":
		return fmt.Sprintf("burst(%d,%d)", g.IntN(keys), 2+g.IntN(25))
	case name == "raise":
		return fmt.Sprintf("raise(%d,%d)", g.IntN(keys), 1+g.IntN(9))
	case name == "event": // The two greatest amounts come in a number that is large for small-ticks.
		key, amount := g.IntN(keys), 1+g.IntN(9)
		return fmt.Sprintf("event(%d,%d,%d)", key, amount, amount/8*amount)
	case name == "reading":
		return fmt.Sprintf("reading(%d)", g.IntN(10))
	case name != "click" && g.chance(30): // The others are rare, or they would undo most writes.
		return name + "()"
	}
	return fmt.Sprintf("click(%d,%d,%s)", g.IntN(keys), 1+g.IntN(9), g.oneOf("0", "1", "1", "2", "5", "12", "40"))
}

func (g *generator) replace() {
	if g.chance(70) {
		g.add("replace %s variant=%d %s %s", g.view(), g.IntN(4), g.maybe("background"), g.maybe("twice"))
		return
	}
	g.add("replace %s variant=%d held=500ms background", g.view(), g.IntN(4))
	g.add("sleep for=100ms")
	g.write()
}

func (g *generator) restore() {
	switch g.IntN(4) {
	case 0:
		g.add("backup")
	case 1:
		g.add("restore %s %s", g.oneOf("mark", "mark by-time", "latest"), g.oneOf("", "paused", "member"))
	default:
		g.add("mark")
	}
}

// backUpAmongWrites lets the stores and the views advance while a backup takes its snapshot, or else only makes a backup.
func (g *generator) backUpAmongWrites() {
	if g.chance(30) {
		g.add("backup")
		return
	}
	g.slow()
	g.add("backup background")
	for range 2 + g.IntN(5) {
		g.write()
		if g.chance(30) {
			g.replace()
		}
	}
}

// regret makes some changes, and then goes back to the time before them.
func (g *generator) regret() {
	if !g.history[0].has("archive") {
		g.backUpAmongWrites()
	}
	g.write()
	g.add("mark")
	for range 1 + g.IntN(3) {
		g.draw(g.steps).add(g)
	}
	if g.chance(70) {
		g.erase()
	}
	g.add("restore mark %s %s", g.maybe("by-time"), g.oneOf("", "paused", "member"))
}

func (g *generator) crash() {
	kind := g.oneOf("kill", "power", "power kept=50")
	g.add("crash %s %s after=%d", kind, g.member(), g.IntN(1<<g.IntN(9)))
}

// restart ends servers at a moment at which their files differ in what they have made durable.
func (g *generator) restart() {
	switch g.IntN(4) {
	case 0:
		g.add("stop power %s", g.member())
	case 1:
		g.add("crash power all")
	default:
		g.add("flush %s", strings.Join(g.some([]string{"tables", "views", "columnar"}, 55), " "))
		g.add("crash %s %s", g.oneOf("kill", "power"), g.maybe("all"))
	}
}

// crashRepeatedly crashes during the work that follows a write or a replacement, for which the other steps seldom leave time.
func (g *generator) crashRepeatedly() {
	for range 2 + g.IntN(3) {
		name := g.view()
		g.write()
		g.add("read %s", name)
		if g.chance(40) {
			g.add("crash %s after=%d", g.oneOf("kill", "power"), 2+g.IntN(20))
			g.add("replace %s variant=%d background", name, g.IntN(4))
		} else {
			g.add("crash %s after=%d", g.oneOf("kill", "power"), 2+g.IntN(6))
		}
		g.write()
		g.add("sleep for=300ms")
	}
}

// replayBriefly crashes soon after checkpoints. In a long replay, the other writes would hide what is forgotten of one.
func (g *generator) replayBriefly() {
	for round := range 3 + g.IntN(4) {
		g.write()
		g.add("flush checkpoint")
		g.write()
		if g.chance(30) { // The replay must know the view where this publication stands, although other stores are ahead.
			g.add("publish %s", g.view())
			g.add("sleep for=100ms")
			g.write()
		}
		g.add("flush %s", g.oneOf("tables", "tables", "tables views", "tables columnar", "views columnar"))
		if round == 1 { // A view without a checkpoint must find its place among stores that are ahead, too.
			g.add("forget kill")
		}
		g.add("crash %s", g.oneOf("kill", "power"))
		g.add("read %s", g.view())
	}
}

// forgetBehind loses the checkpoints while the stored rows of an append-only view are behind the tables. The start must then find out which
// rows that view lacks.
func (g *generator) forgetBehind() {
	name := g.oneOf("deposits", "clean")
	g.add("create %s", name)
	for _, stores := range []string{"checkpoint", "tables"} {
		g.add("sql event(%d,%d) click(%[1]d,%[2]d,1)", g.IntN(keys), 1+g.IntN(9))
		g.write()
		g.add("flush %s", stores)
	}
	g.add("forget kill")
}

// crashBeforeCheckpoint crashes when a replacement is in the log, and the checkpoint that follows it is not complete.
func (g *generator) crashBeforeCheckpoint() {
	for range 2 {
		name := g.view()
		g.add("read %s", name)
		g.add("slow circuits by=200ms")
		g.add("replace %s variant=%d background", name, 1+g.IntN(3))
		g.add("sleep for=100ms")
		g.write()
		g.add("crash %s", g.oneOf("kill", "power"))
	}
}

// changeRights changes a row together with the right to read it, in quick succession.
func (g *generator) changeRights() {
	g.subscribe(g.oneOf("visible", "viewed"))
	team := g.IntN(teams)
	for range 8 {
		g.add("sleep for=%s", g.oneOf("20ms", "100ms"))
		g.add("series expel(%d)/put(1,%[1]d,1) admit(%[1]d)/put(1,%[1]d,2)", team)
	}
}

func (g *generator) erase() {
	relation := g.focus.relation
	if relation != "accounts" && relation != "ledger" {
		relation = g.oneOf("accounts", "ledger")
	}
	g.add("erase %s key=%d", relation, g.IntN(keys))
}

func (g *generator) subscribe(name string) {
	g.add("subscribe %s %s %s", name, g.maybe("pause=20ms"), g.maybe("quota=1"))
}

func (g *generator) suspend() {
	g.add("publish %s", g.oneOf("readings", g.relation()))
	g.add("suspend reading(1) %s", g.someChanges())
}

func (g *generator) prune() {
	for range 2 {
		g.write()
		g.add("backup")
	}
	g.add("prune keep=%d", 1+g.IntN(3))
}

func (g *generator) fill() {
	g.add("fill %s free=%s", g.member(), g.oneOf("0", "2000", "50000", "3000000"))
}

func (g *generator) slow() {
	g.add("slow %s %s by=%s", g.oneOf("circuits", "circuits", "views", "tables"), g.member(), g.oneOf("5ms", "200ms"))
}

// interrupt puts a fault into the middle of other work, where chance alone would seldom put it.
func (g *generator) interrupt() {
	if g.chance(30) {
		g.slow()
	}
	g.crash()
	switch g.IntN(5) {
	case 0:
		g.add("stop")
	case 1:
		g.add("backup")
	default:
		g.replace()
	}
	g.write()
}
