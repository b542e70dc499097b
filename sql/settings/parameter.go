package settings

import (
	"cmp"
	_ "embed"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/row"
)

// ServerVersion is the PostgreSQL version that clients are told: they choose their catalog queries by it.
const ServerVersion = "15.8 (MiracleDB)"

// DefaultMaxAge is that of miracledb.max_age. It outlasts an election.
const DefaultMaxAge = 10 * time.Second

// Parameter describes one setting. Its fields follow the columns of pg_settings.
type Parameter struct {
	Name string
	// Type is bool, integer, real, string or enum.
	Type string
	// Unit is what a number without unit counts: kB, ms...
	Unit string
	// Context says when a session can change the setting: never (internal, postmaster, sighup), only as it connects (backend,
	// superuser-backend), or at any time (user, superuser).
	Context  string
	Min, Max float64
	Values   []string // of an enum
	// Default is the value as it is kept: a number counts in Unit.
	Default  string
	Category string
	// Short says what the setting does here.
	Short string
	// Reported ones go to the client whenever they change (ParameterStatus).
	Reported bool
	// Unlisted ones are in SHOW but not in pg_settings and SHOW ALL.
	Unlisted bool
	check    func(value string) (string, error)
}

// postgresText has the names, types, limits and defaults of PostgreSQL 15's settings. TestPostgres compares and rewrites it.
//
//go:embed postgres.txt
var postgresText string

// own are the settings that PostgreSQL does not have.
var own = []*Parameter{
	{Name: "miracledb.read", Type: "enum", Context: "user", Values: []string{"latest", "session", "stale"}, Default: "latest",
		Category: "MiracleDB", Short: "What a query waits for: all acknowledged writes, what its session has written or read, or nothing of a view that is behind."},
	{Name: "miracledb.age", Type: "integer", Unit: "ms", Context: "internal", Max: 1<<31 - 1, Default: "0", Category: "MiracleDB",
		Short: "How long ago this follower last had all commits. 0 on a leader."},
	{Name: "miracledb.max_age", Type: "integer", Unit: "ms", Context: "user", Max: 1<<31 - 1, Default: strconv.FormatInt(DefaultMaxAge.Milliseconds(), 10),
		Category: "MiracleDB", Short: "A follower refuses queries while its age is above this. 0 means no limit."},
	{Name: "miracledb.route", Type: "enum", Context: "user", Values: []string{"auto", "row", "analytic"}, Default: "auto",
		Category: "MiracleDB", Short: "Which executor answers a query."},
	{Name: "miracledb.partial_erasure", Type: "bool", Context: "user", Default: "off", Category: "MiracleDB",
		Short: "Whether erase_key accepts views that keep the key."},
	// A time, or a Position of the log; "": the present.
	{Name: "miracledb.as_of", Type: "string", Context: "user", Category: "MiracleDB", Short: "The moment that queries read: a time, or a position of the log."},
	{Name: "miracledb.claims", Type: "string", Context: "internal", Default: "{}", Category: "MiracleDB", Short: "The claims of the user's JWT, as JSON."},
	{Name: "miracledb.max_live_queries", Type: "integer", Context: "superuser", Max: 1<<31 - 1, Default: "100", Category: "MiracleDB",
		Short: "How many different queries a role may subscribe to on one node."},
	{Name: "miracledb.live_query_memory", Type: "integer", Unit: "kB", Context: "superuser", Max: 1<<31 - 1, Default: "0", Category: "MiracleDB",
		Short: "The memory of a role's live queries on one node. 0 means half of what all roles may use."},
	// The models of features/nlp are set by the server's flags, and no session can change them.
	{Name: "miracledb.llm_url", Type: "string", Context: "internal", Category: "MiracleDB", Short: "The endpoint of the language model."},
	{Name: "miracledb.llm_model", Type: "string", Context: "internal", Category: "MiracleDB", Short: "The name of that model."},
	{Name: "miracledb.llm_key_file", Type: "string", Context: "internal", Category: "MiracleDB", Short: "The file with its key."},
	{Name: "miracledb.ner_model", Type: "string", Context: "internal", Category: "MiracleDB", Short: "The folder or URL of the model of ner()."},
	{Name: "miracledb.sentiment_model", Type: "string", Context: "internal", Category: "MiracleDB", Short: "The folder or URL of the model of sentiment()."},
	{Name: "miracledb.text_model_key_file", Type: "string", Context: "internal", Category: "MiracleDB", Short: "The file with the key of those URLs."},
	{Name: "miracledb.llm_rows", Type: "integer", Context: "internal", Max: 1 << 31, Default: "0", Category: "MiracleDB", Short: "How many sample rows it receives."},
	// PostgreSQL does not list these.
	{Name: "is_superuser", Type: "bool", Context: "internal", Default: "on", Unlisted: true},
	{Name: "session_authorization", Type: "string", Context: "user", Unlisted: true},
	{Name: "default_with_oids", Type: "bool", Context: "user", Default: "off", Unlisted: true}, // old dumps set it
	{Name: "role", Type: "string", Context: "user", Default: "none", Unlisted: true},
}

// defaults are those that differ from PostgreSQL's built-in ones.
var defaults = map[string]string{"client_encoding": "UTF8", "server_encoding": "UTF8", "lc_ctype": "C.UTF-8", "lc_messages": "C",
	"server_version": ServerVersion, "server_version_num": "150008", "max_connections": "1000", "TimeZone": "UTC", "log_timezone": "UTC",
	"jit": "off", "wal_level": "logical", "max_stack_depth": "2048", "timezone_abbreviations": "Default", "unix_socket_directories": "",
	"autovacuum": "off"}

// reported are the settings of which PostgreSQL tells its clients.
var reported = []string{"application_name", "client_encoding", "DateStyle", "default_transaction_read_only", "in_hot_standby",
	"integer_datetimes", "IntervalStyle", "is_superuser", "server_encoding", "server_version", "session_authorization",
	"standard_conforming_strings", "TimeZone"}

// List are all settings by name, and byName finds one by its name in lower case.
var (
	List   = list()
	byName = func() map[string]*Parameter {
		m := make(map[string]*Parameter, len(List))
		for _, p := range List {
			m[strings.ToLower(p.Name)] = p
		}
		return m
	}()
)

func list() []*Parameter {
	out := slices.Clone(own)
	for line := range strings.Lines(postgresText) {
		out = append(out, parseParameter(strings.Split(strings.TrimSuffix(line, "\n"), "\t")))
	}
	for _, p := range out {
		if v, ok := defaults[p.Name]; ok {
			p.Default = v
		}
		p.Reported = slices.Contains(reported, p.Name)
		p.check = checks[p.Name]
	}
	slices.SortFunc(out, func(a, b *Parameter) int { return strings.Compare(strings.ToLower(a.Name), strings.ToLower(b.Name)) })
	return out
}

// parseParameter reads a line of postgres.txt. Its fields are the name, unit, category, context, type, minimum, maximum, enum values and default.
func parseParameter(f []string) *Parameter {
	for i := range f {
		if f[i] == `\N` {
			f[i] = ""
		}
	}
	p := &Parameter{Name: f[0], Unit: f[1], Category: f[2], Context: f[3], Type: f[4], Default: f[8]}
	p.Short = cmp.Or(descriptions[p.Name], noEffect)
	if f[5] != "" {
		var err1, err2 error
		p.Min, err1 = strconv.ParseFloat(f[5], 64)
		p.Max, err2 = strconv.ParseFloat(f[6], 64)
		if err1 != nil || err2 != nil {
			panic("settings: postgres.txt: " + p.Name)
		}
	}
	if f[7] != "" {
		v, err := row.ParseText(row.T(row.ArrayOf(row.Text)), f[7])
		if err != nil {
			panic("settings: postgres.txt: " + p.Name + ": " + err.Error())
		}
		for _, x := range v.List() {
			p.Values = append(p.Values, x.Str())
		}
	}
	return p
}

// Lookup finds a setting by its name in any case; nil: there is none.
func Lookup(name string) *Parameter { return byName[Key(name)] }

// Key returns the name under which a setting is stored: in lower case, and with SQL phrases such as TIME ZONE translated.
func Key(name string) string {
	switch low := strings.ToLower(name); low {
	case "time zone":
		return "timezone"
	case "transaction isolation level":
		return "transaction_isolation"
	case "session authorization":
		return "session_authorization"
	default:
		return low
	}
}
