package cli

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/connectors/mcp"
	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/server/node"
)

// option is one thing that can be configured: by flag, by environment MIRACLEDB_<NAME>, or in the file, in this order.
type option struct {
	name, value, help string
}

var serveOptions = []option{
	{"data", "data", "data directory"},
	{"kafka", node.DefaultKafka, "where Kafka clients connect, HOST:PORT"},
	{"kafka-tls", "", "where Kafka clients that speak TLS connect, HOST:PORT (default: nowhere)"},
	{"advertise", "", "host name that clients are given in Kafka's metadata and as the leader's address, HOST or HOST:PORT with Kafka's mapped port (default: what a client has connected to; in a cluster, the listener's address or the host of --cluster)"},
	{"cluster", "", "where the other members of a cluster connect, HOST:PORT; without --brokers, the first start with it creates a cluster of one (default: a single node)"},
	{"shard", "", "with --brokers and --cluster, the part of each sharded stream that this node holds, I/N; nodes with the same one are replicas (default: 1/1)"},
	{"join", "", "members of the cluster that an empty data directory joins: their --cluster addresses, HOST:PORT,..."},
	{"follow", "false", "never lead: a read replica in a cluster, or over --brokers"},
	{"cluster-tls-cert", "", "certificate that is shown to the other members, required beyond loopback: PEM file"},
	{"cluster-tls-key", "", "private key of --cluster-tls-cert: PEM file"},
	{"cluster-tls-ca", "", "authority that signs the certificates of all members: PEM file"},
	{"brokers", "", "addresses of a Kafka cluster that is the log, HOST:PORT,... (default: the log is in the data directory)"},
	{"brokers-name", external.DefaultName, "the database's name in that cluster: one of another name is another database"},
	{"brokers-accept-loss", "false", "start although --brokers has removed records that are needed, and clear the alarms about them"},
	{"brokers-replication-factor", "", "replicas of each topic that the server creates in --brokers (default: 3, or one on each broker if there are fewer)"},
	{"brokers-tls-ca", "", "authority that signs the certificates of --brokers: PEM file, or system: the machine's (default: no TLS)"},
	{"brokers-tls-cert", "", "certificate that is shown to --brokers: PEM file, read again for each connection"},
	{"brokers-tls-key", "", "private key of --brokers-tls-cert: PEM file"},
	{"brokers-user", "", "who comes in at --brokers (default: nobody)"},
	{"brokers-password-file", "", "file whose first line is the password of --brokers-user (default: MIRACLEDB_BROKERS_PASSWORD)"},
	{"brokers-sasl-mechanism", "", "how --brokers-user authenticates: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 (default: SCRAM-SHA-256)"},
	{"registry", "", "URL of the schema registry that the producers of --brokers use; it is only read (default: their topic _schemas)"},
	{"registry-password-file", "", "file whose first line is the password of the user in --registry"},
	{"pg", node.DefaultPG, "where PostgreSQL clients connect, HOST:PORT"},
	{"http", node.DefaultHTTP, "where HTTP and WebSocket clients connect, HOST:PORT"},
	{"secure", "false", "require TLS and credentials on every listener, and trust no address, loopback included"},
	{"trusted-proxies", "127.0.0.0/8,::1", "proxies whose forwarding headers are believed: CIDR,..., or none"},
	{"trust", "", "networks whose PostgreSQL and HTTP clients need no password, as on this machine: CIDR,... (default: none)"},
	{"http-hosts", "", "names that HTTP clients on this machine may call the server by, and origins whose pages may use it: NAME[:PORT],... (default: localhost and the machine's own)"},
	{"webhook-hosts", "", "hosts that the webhooks of publications may call: HOST, HOST:PORT or *.DOMAIN,... (default: none)"},
	{"iceberg-catalog", "", "catalog that publications with format = 'iceberg' write to: the URL of a REST catalog, or file:///path (default: none)"},
	{"iceberg-warehouse", "", "warehouse of --iceberg-catalog, if it has several"},
	{"iceberg-credential-file", "", "file with credentials and other properties of --iceberg-catalog and its object store, NAME=VALUE on each line"},
	{"user-rate", "0", "how many statements and requests a second each user may send, that has no miracledb.statements_per_second (default: any number)"},
	{"address-rate", "0", "how many requests and connections a second may come from each address (default: any number)"},
	{"rate-limits", "enforce", "what happens over --user-rate and --address-rate: enforce, or count (in /metrics, and nobody is refused)"},
	{"tls-cert", "", "certificate of --kafka-tls, and of PostgreSQL and HTTP clients that speak TLS: PEM file, read again when it changes"},
	{"tls-key", "", "private key of --tls-cert: PEM file"},
	{"tls-client-ca", "", "authorities that sign the certificates of Kafka and PostgreSQL clients: PEM file"},
	{"tls-client-auth", "", "whether Kafka clients show a certificate: none, requested, required (default: required with --tls-client-ca)"},
	{"kafka-auth", "auto", "when Kafka clients must authenticate: auto (as soon as there is a user), required, none"},
	{"super-users", node.DefaultSuperUser, "who may do everything, as in Kafka's super.users: User:NAME;User:NAME"},
	{"allow-everyone-without-acl", "auto", "whether everyone may do what no ACL is about: true, false, auto (as long as nobody must authenticate)"},
	{"kafka-session", "0", "how long an authentication of a Kafka client holds, such as 1h (default: as long as its connection)"},
	{"offsets-retention-minutes", "10080", "how long offsets are kept that groups have committed and nobody uses: Kafka's offsets.retention.minutes"},
	{"history", "1h", "how far back queries can read with miracledb.as_of, such as 24h: what changes within it is kept twice"},
	{"archive", "", "repository that the log is archived to continuously: file:///path or s3://bucket/prefix (default: none)"},
	{"archive-every", "5s", "time between two uploads to --archive: about what a lost disk costs"},
	{"archive-keep", "30d", "how far back --archive can restore; older snapshots and appends are pruned, or forever"},
	{"archive-max-lag", "", "how much of expired records the log keeps while --archive fails, such as 10GB (default and most: a quarter of the volume)"},
	{"snapshot-every", "6h", "time between two snapshots into --archive"},
	{"repo-key-file", "", "file with the 32 bytes that encrypt --archive (default: it is not encrypted)"},
	{"table-log-retention", "", "how long the topics of tables keep records that are applied and archived, such as 7d, or forever (default: 7d with --archive, otherwise forever)"},
	{"memory", "", "memory budget of the server and its analytical engine, such as 2GB or 512MiB (default: four fifths of the machine's or the container's limit)"},
	{"without-views", "false", "start for repairs: no materialized view is computed or read, and any can be dropped or replaced"},
	{"bootstrap-user", "", "a user that is made at the start when there is none"},
	{"bootstrap-password-file", "", "file whose first line is the password of --bootstrap-user"},
	{"llm-url", "", "language model for questions in English that the rules do not explain: OpenAI-compatible, http://HOST:PORT/v1 (default: none)"},
	{"llm-model", "", "the model's name at --llm-url"},
	{"llm-key-file", "", "file with the API key of --llm-url"},
	{"ner-model", "", "model of ner(text, 'model'): a folder with a BERT or DistilBERT model, or the URL of an inference endpoint (default: none)"},
	{"sentiment-model", "", "model of sentiment(text, 'model'): a folder or a URL, as for --ner-model (default: none)"},
	{"text-model-key-file", "", "file with the API key of the URLs in --ner-model and --sentiment-model"},
	{"llm-rows", "0", "how many rows of each table --llm-url may see as examples"},
	{"mcp-tools", "", "file that declares tools for assistants at /mcp (default: the built-in ones alone)"},
	{"mcp-writes", "false", "whether assistants at /mcp may change data, with the tool execute: true, false"},
	{"pprof", "", "where the profiler answers, HOST:PORT (default: nowhere)"},
}

// setting is an option's effective value and where it comes from.
type setting struct {
	Name   string `json:"name"`
	Value  string `json:"value"`
	Source string `json:"source"` // default, file PATH, environment, flag
}

type settings []setting

// value is an option's effective value.
func (s settings) value(name string) string {
	for _, e := range s {
		if e.Name == name {
			return e.Value
		}
	}
	return ""
}

func addServeFlags(cmd *cobra.Command) {
	for _, o := range serveOptions {
		cmd.Flags().String(o.name, o.value, o.help)
	}
	cmd.Flags().Lookup("without-views").NoOptDefVal = "true"
	cmd.Flags().Lookup("brokers-accept-loss").NoOptDefVal = "true"
	cmd.Flags().Lookup("secure").NoOptDefVal = "true"
	cmd.Flags().Lookup("follow").NoOptDefVal = "true"
	cmd.Flags().String("config", "", "configuration file: lines of name = value")
}

// loadSettings gathers the effective configuration: flags over environment over file over defaults. A flag that the
// command does not have counts as not given.
func loadSettings(cmd *cobra.Command) (settings, error) {
	path := os.Getenv("MIRACLEDB_CONFIG")
	if f := cmd.Flags().Lookup("config"); f != nil && f.Changed && f.Value.Type() == "string" {
		path = f.Value.String()
	}
	var err error
	file := map[string]string{}
	if path != "" {
		if file, err = readConfig(path); err != nil {
			return nil, err
		}
	}
	var s settings
	for _, o := range serveOptions {
		e := setting{o.name, o.value, "default"}
		if v, ok := file[o.name]; ok {
			e.Value, e.Source = v, "file "+path
		}
		if v, ok := os.LookupEnv(environment(o.name)); ok {
			e.Value, e.Source = v, "environment"
		}
		if f := cmd.Flags().Lookup(o.name); f != nil && f.Changed {
			e.Value, e.Source = f.Value.String(), "flag"
		}
		s = append(s, e)
	}
	return s, nil
}

// environment is the name of an option's environment variable.
func environment(option string) string {
	return "MIRACLEDB_" + strings.ToUpper(strings.ReplaceAll(option, "-", "_"))
}

// readConfig reads lines of name = value; # begins a comment. Every fault is told at once.
func readConfig(path string) (map[string]string, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, errs.New(errs.NotFound, "configuration file: %w", err)
	}
	defer func() { _ = f.Close() }()
	known := map[string]bool{}
	for _, o := range serveOptions {
		known[o.name] = true
	}
	values := map[string]string{}
	var faults []string
	sc := bufio.NewScanner(f)
	for n := 1; sc.Scan(); n++ {
		line, _, _ := strings.Cut(sc.Text(), "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		name = strings.TrimSpace(name)
		if !ok || !known[name] {
			faults = append(faults, fmt.Sprintf("line %d: %q is no option", n, name))
			continue
		}
		values[name] = strings.Trim(strings.TrimSpace(value), `"`)
	}
	if len(faults) > 0 {
		return nil, errs.New(errs.Invalid, "%s: %s", path, strings.Join(faults, "; "))
	}
	return values, sc.Err()
}

// apply puts the settings into a node's configuration.
func (s settings) apply(c *node.Config) error {
	texts := map[string]*string{
		"data": &c.Data, "tls-cert": &c.TLS.Cert, "tls-key": &c.TLS.Key, "tls-client-ca": &c.TLS.ClientCA,
		"brokers-tls-ca": &c.Cluster.TLS.CA, "brokers-tls-cert": &c.Cluster.TLS.Cert, "brokers-tls-key": &c.Cluster.TLS.Key,
		"brokers-user": &c.Cluster.User, "brokers-sasl-mechanism": &c.Cluster.Mechanism, "bootstrap-user": &c.BootstrapUser,
		"cluster":          &c.ClusterAddress,
		"cluster-tls-cert": &c.ClusterTLS.Cert, "cluster-tls-key": &c.ClusterTLS.Key, "cluster-tls-ca": &c.ClusterTLS.ClientCA,
		"registry": &c.Registry.URL, "llm-url": &c.LLM.URL, "llm-model": &c.LLM.Model, "llm-key-file": &c.LLM.KeyFile,
		"ner-model": &c.TextModels.NER, "sentiment-model": &c.TextModels.Sentiment, "text-model-key-file": &c.TextModels.KeyFile,
	}
	for _, e := range s {
		asked := e.Source != "default"
		if text := texts[e.Name]; text != nil {
			*text = e.Value
			continue
		}
		switch e.Name {
		case "kafka":
			c.Kafka = node.Address{HostPort: e.Value, Asked: asked}
		case "kafka-tls":
			c.KafkaTLS = node.Address{HostPort: e.Value, Asked: true}
		case "pg":
			c.PG = node.Address{HostPort: e.Value, Asked: asked}
		case "http":
			c.HTTP = node.Address{HostPort: e.Value, Asked: asked}
		case "brokers":
			c.Brokers = strings.FieldsFunc(e.Value, func(r rune) bool { return r == ',' || r == ' ' })
		case "join":
			c.Join = strings.FieldsFunc(e.Value, func(r rune) bool { return r == ',' || r == ' ' })
		case "webhook-hosts":
			c.WebhookHosts = strings.FieldsFunc(e.Value, func(r rune) bool { return r == ',' || r == ' ' })
		case "iceberg-catalog":
			c.Iceberg.Catalog = e.Value
		case "iceberg-warehouse":
			c.Iceberg.Warehouse = e.Value
		case "iceberg-credential-file":
			c.Iceberg.CredentialFile = e.Value
		case "tls-client-auth":
			c.TLS.ClientAuth = certs.ClientAuth(e.Value)
		case "kafka-auth":
			c.KafkaAuth = kafka.Authentication(e.Value)
		}
		if err := cmp.Or(e.parse(c, asked), e.parseResources(c), e.parseAccess(c)); err != nil {
			return err
		}
	}
	if err := s.applyArchive(c); err != nil {
		return err
	}
	if c.Cluster.User != "" && c.Cluster.Password == "" {
		c.Cluster.Password = os.Getenv(environment("brokers-password"))
	}
	return nil
}

// parse puts a setting into c whose value may be no good.
func (e setting) parse(c *node.Config, asked bool) (err error) {
	switch e.Name {
	case "http-hosts":
		c.HTTPHosts = strings.FieldsFunc(e.Value, func(r rune) bool { return r == ',' || r == ' ' })
	case "user-rate":
		c.Limits.User, err = e.rate()
	case "address-rate":
		c.Limits.Address, err = e.rate()
	case "rate-limits":
		if c.Limits.CountOnly = e.Value == "count"; !c.Limits.CountOnly && e.Value != "enforce" {
			return usage{fmt.Errorf("--rate-limits is enforce or count, not %q", e.Value)}
		}
	case "brokers-name":
		if asked {
			c.Cluster.Name = e.Value
		}
	case "brokers-password-file":
		if e.Value != "" {
			c.Cluster.Password, err = passwordFrom(e.Value)
		}
	case "registry-password-file":
		if e.Value != "" {
			c.Registry.Password, err = passwordFrom(e.Value)
		}
	case "bootstrap-password-file":
		if e.Value != "" {
			c.BootstrapPassword, err = passwordFrom(e.Value)
		}
	case "super-users":
		for one := range strings.SplitSeq(e.Value, ";") {
			if one = strings.TrimSpace(one); asked && one != "" {
				c.SuperUsers = append(c.SuperUsers, access.Principal(one))
			}
		}
	case "allow-everyone-without-acl":
		if e.Value != "auto" {
			everyone, perr := strconv.ParseBool(e.Value)
			if perr != nil {
				return usage{fmt.Errorf("--allow-everyone-without-acl is true, false or auto, not %q", e.Value)}
			}
			c.EveryoneWithoutACL = &everyone
		}
	case "kafka-session":
		if c.KafkaSession, err = time.ParseDuration(e.Value); err != nil || c.KafkaSession < 0 {
			return usage{fmt.Errorf("--kafka-session %q is no duration such as 1h", e.Value)}
		}
	case "llm-rows":
		if c.LLM.Rows, err = strconv.Atoi(e.Value); err != nil || c.LLM.Rows < 0 || c.LLM.Rows > 100 {
			return usage{fmt.Errorf("--llm-rows %q is no number from 0 to 100", e.Value)}
		}
	case "history":
		if c.History, err = time.ParseDuration(e.Value); err != nil || c.History < time.Minute {
			return usage{fmt.Errorf("--history %q is no duration of a minute or more, such as 24h", e.Value)}
		}
	case "mcp-tools":
		c.MCPTools, err = mcp.Declared(e.Value)
	case "mcp-writes":
		if c.MCPWrites, err = strconv.ParseBool(e.Value); err != nil {
			return usage{fmt.Errorf("--mcp-writes is true or false, not %q", e.Value)}
		}
	case "offsets-retention-minutes":
		minutes, perr := strconv.ParseInt(e.Value, 10, 32)
		if perr != nil || minutes < 1 {
			return usage{fmt.Errorf("--offsets-retention-minutes %q is no number of minutes from 1 on", e.Value)}
		}
		if asked {
			c.OffsetsRetention = time.Duration(minutes) * time.Minute
		}
	}
	return err
}

// parseResources is parse for the settings of memory, views and replication.
func (e setting) parseResources(c *node.Config) (err error) {
	switch {
	case e.Name == "memory" && e.Value != "":
		if c.Memory, err = limit.ParseBytes(e.Value); err != nil || c.Memory < node.LeastMemory {
			return usage{fmt.Errorf("--memory %q is not a size of at least %v, such as 2GB or 512MiB", e.Value, node.LeastMemory)}
		}
	case e.Name == "brokers-accept-loss":
		if c.Cluster.AcceptLoss, err = strconv.ParseBool(e.Value); err != nil {
			return usage{fmt.Errorf("--brokers-accept-loss is true or false, not %q", e.Value)}
		}
	case e.Name == "brokers-replication-factor" && e.Value != "":
		if c.Cluster.Replication, err = strconv.Atoi(e.Value); err != nil || c.Cluster.Replication < 1 || c.Cluster.Replication > 100 {
			return usage{fmt.Errorf("--brokers-replication-factor %q is not a number from 1 to 100", e.Value)}
		}
	case e.Name == "shard" && e.Value != "":
		if c.Shard, err = log.ParseShard(e.Value); err != nil {
			return usage{fmt.Errorf("--shard: %w", err)}
		}
	case e.Name == "follow":
		if c.Follow, err = strconv.ParseBool(e.Value); err != nil {
			return usage{fmt.Errorf("--follow is true or false, not %q", e.Value)}
		}
	case e.Name == "without-views":
		if c.WithoutViews, err = strconv.ParseBool(e.Value); err != nil {
			return usage{fmt.Errorf("--without-views is true or false, not %q", e.Value)}
		}
	}
	return nil
}

// rate reads a number a second.
func (e setting) rate() (float64, error) {
	rate, err := strconv.ParseFloat(e.Value, 64)
	if err != nil || !(rate >= 0) || rate > 1e9 {
		return 0, usage{fmt.Errorf("--%s %q is no number a second, such as 100", e.Name, e.Value)}
	}
	return rate, nil
}
