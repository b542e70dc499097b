package cli

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"slices"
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
	{"kafka", node.DefaultKafka, "Kafka listener, HOST:PORT"},
	{"kafka-tls", "", "Kafka listener with TLS, HOST:PORT (default: none)"},
	{"advertise", "", "host name that clients receive in Kafka's metadata and as the leader's address: HOST, or HOST:PORT for a mapped Kafka port (default: the address that the client connected to; in a cluster, the listener's address or the host of --cluster)"},
	{"cluster", "", "listener for the other cluster members, HOST:PORT; without --brokers, the first start with it creates a cluster of one (default: a single node)"},
	{"shard", "", "with --brokers and --cluster, the part of each sharded stream that this node holds, I/N; nodes with the same one are replicas (default: 1/1)"},
	{"join", "", "--cluster addresses of the members through which an empty data directory joins, HOST:PORT,..."},
	{"follow", "false", "run as a read replica that never leads, in a cluster or with --brokers"},
	{"cluster-tls-cert", "", "this member's certificate, required beyond loopback: PEM file"},
	{"cluster-tls-key", "", "private key of --cluster-tls-cert: PEM file"},
	{"cluster-tls-ca", "", "CA certificate that signs the certificates of all members: PEM file"},
	{"brokers", "", "bootstrap servers of an external Kafka cluster that stores the log, HOST:PORT,... (default: the log is in the data directory)"},
	{"brokers-name", external.DefaultName, "name of this database in that cluster, so that several can share it"},
	{"brokers-accept-loss", "false", "start even though --brokers has removed needed records, and clear the alarms about them"},
	{"brokers-resume", "false", "continue the restored backup of a shard as a new database in --brokers, which takes writes"},
	{"brokers-replication-factor", "", "replicas of each topic that the server creates in --brokers (default: 3, or one on each broker if there are fewer)"},
	{"brokers-tls-ca", "", "CA certificate for --brokers: a PEM file, or system (default: no TLS)"},
	{"brokers-tls-cert", "", "client certificate for --brokers: PEM file, reloaded for each connection"},
	{"brokers-tls-key", "", "private key of --brokers-tls-cert: PEM file"},
	{"brokers-user", "", "SASL user for --brokers (default: none)"},
	{"brokers-password-file", "", "file whose first line is the password of --brokers-user (default: MIRACLEDB_BROKERS_PASSWORD)"},
	{"brokers-sasl-mechanism", "", "SASL mechanism for --brokers: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 (default: SCRAM-SHA-256)"},
	{"registry", "", "URL of the schema registry that the producers of --brokers use; it is only read (default: the topic _schemas in --brokers)"},
	{"registry-password-file", "", "file whose first line is the password of the user in --registry"},
	{"pg", node.DefaultPG, "PostgreSQL listener, HOST:PORT"},
	{"pg-leader", "", "second PostgreSQL listener, whose sessions run on the cluster's leader, HOST:PORT (default: none)"},
	{"http", node.DefaultHTTP, "HTTP and WebSocket listener, HOST:PORT"},
	{"secure", "false", "require TLS and credentials on every listener, and trust no address, loopback included"},
	{"trusted-proxies", "127.0.0.0/8,::1", "proxies whose forwarding headers are trusted: CIDR,..., or none"},
	{"trust", "", "networks whose PostgreSQL and HTTP clients need no password, as on this machine: CIDR,... (default: none)"},
	{"jwt-keys", "", "file or https URL of the key set (JWKS) of an identity provider whose tokens HTTP accepts"},
	{"jwt-issuer", "", "the iss that those tokens must have"},
	{"jwt-audience", "", "the aud that those tokens must have, or their client_id if they have no aud"},
	{"jwt-roles", "", "roles that a token's role claim may name: ROLE,...; a token without that claim gets the first, and one that names several the last of them"},
	{"jwt-role-claim", "role", "the claim with a token's role or array of roles; dots separate the names of nested claims, as in realm_access.roles"},
	{"http-hosts", "", "host names allowed in requests from this machine, and web origins allowed to use the API: NAME[:PORT],... (default: localhost and the machine's name)"},
	{"webhook-hosts", "", "hosts that the webhooks of publications may call: HOST, HOST:PORT or *.DOMAIN,... (default: none)"},
	{"iceberg-catalog", "", "catalog that publications with format = 'iceberg' write to: the URL of a REST catalog, or file:///path (default: none)"},
	{"iceberg-warehouse", "", "warehouse of --iceberg-catalog, if it has several"},
	{"iceberg-credential-file", "", "file with credentials and other properties of --iceberg-catalog and its object store, NAME=VALUE on each line"},
	{"user-rate", "0", "statements and requests per second for each user without miracledb.statements_per_second; 0 is no limit"},
	{"address-rate", "0", "requests and connections per second for each client address; 0 is no limit"},
	{"rate-limits", "enforce", "enforce --user-rate and --address-rate, or only count violations in /metrics: enforce, count"},
	{"tls-cert", "", "server certificate for --kafka-tls, PostgreSQL and HTTP: PEM file, reloaded when it changes"},
	{"tls-key", "", "private key of --tls-cert: PEM file"},
	{"tls-client-ca", "", "CA certificates that sign the certificates of Kafka and PostgreSQL clients: PEM file"},
	{"tls-client-auth", "", "whether Kafka clients must present a certificate: none, requested, required (default: required with --tls-client-ca)"},
	{"kafka-auth", "auto", "when Kafka clients must authenticate: auto (once a user has a password), required, none"},
	{"super-users", node.DefaultSuperUser, "principals that bypass ACLs, as in Kafka's super.users: User:NAME;User:NAME"},
	{"allow-everyone-without-acl", "auto", "allow access to resources that have no ACL: true, false, auto (while authentication is not required)"},
	{"kafka-session", "0", "time after which a Kafka client must authenticate again, such as 1h; 0 is never"},
	{"offsets-retention-minutes", "10080", "minutes until unused committed offsets expire, as in Kafka's offsets.retention.minutes"},
	{"history", "1h", "how far back queries can read with miracledb.as_of, such as 24h; the previous versions of rows are kept this long"},
	{"max-slot-lag", "168h", "how long a replication slot keeps the changes that its subscriber has not confirmed"},
	{"max-view-lag", "", "slow producers down so that materialized views stay about this close to the log, such as 10s (default: no limit)"},
	{"archive", "", "repository that the log is archived to continuously: file:///path or s3://bucket/prefix (default: none)"},
	{"archive-every", "5s", "time between two uploads to --archive; if the disk is lost, so are the writes since the last upload"},
	{"archive-keep", "30d", "how far back --archive can restore, such as 30d, or forever"},
	{"archive-max-lag", "", "how much of expired records the log keeps while --archive fails, such as 10GB; it cannot exceed the default (default: a quarter of the volume)"},
	{"archive-verify-every", "7d", "time in which the server reads all of --archive back, a share each hour, and uploads again what is damaged; or never"},
	{"snapshot-every", "6h", "time between two snapshots into --archive"},
	{"repo-key-file", "", "file with the 32 bytes that encrypt --archive (default: no encryption)"},
	{"table-log-retention", "", "how long the topics of tables keep records that are applied and archived, such as 7d, or forever (default: 7d with --archive, otherwise forever)"},
	{"memory", "", "memory budget of the server and its analytical engine, such as 2GB or 512MiB (default: 80% of the machine's or container's limit)"},
	{"without-views", "false", "start without computing materialized views, so that a faulty one can be dropped or replaced"},
	{"log-min-duration-statement", "", "log each SQL statement that runs at least this long, such as 250ms (default: none)"},
	{"bootstrap-user", "", "user to create at startup if no user has a password"},
	{"bootstrap-password-file", "", "file whose first line is the password of --bootstrap-user"},
	{"llm-url", "", "OpenAI-compatible endpoint for questions in English that the built-in rules cannot answer, http://HOST:PORT/v1 (default: none)"},
	{"llm-model", "", "model name for --llm-url"},
	{"llm-key-file", "", "file with the API key of --llm-url"},
	{"ner-model", "", "model of ner(text, 'model'): a folder with a BERT or DistilBERT model, or the URL of an inference endpoint (default: none)"},
	{"sentiment-model", "", "model of sentiment(text, 'model'): a folder or a URL, as for --ner-model (default: none)"},
	{"text-model-key-file", "", "file with the API key of the URLs in --ner-model and --sentiment-model"},
	{"llm-rows", "0", "sample rows of each table to send to --llm-url"},
	{"mcp-tools", "", "file that declares additional tools for assistants at /mcp"},
	{"mcp-writes", "false", "whether assistants at /mcp may change data, with the tool execute: true, false"},
	{"pprof", "", "listener for Go's profiler, HOST:PORT (default: none)"},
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
	cmd.Flags().Lookup("brokers-resume").NoOptDefVal = "true"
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
			faults = append(faults, fmt.Sprintf("line %d: unknown option %q", n, name))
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
			// The client commands read the environment and the file too, where this may name the Kafka cluster.
			overKafka := slices.ContainsFunc(s, func(e setting) bool { return e.Name == "brokers" && e.Value != "" })
			c.Kafka = node.Address{HostPort: e.Value, Asked: e.Source == "flag" || asked && !overKafka}
		case "kafka-tls":
			c.KafkaTLS = node.Address{HostPort: e.Value, Asked: true}
		case "pg":
			c.PG = node.Address{HostPort: e.Value, Asked: asked}
		case "pg-leader":
			c.PGLeader = node.Address{HostPort: e.Value, Asked: true}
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
		e.setJWT(c)
		if err := e.parse(c, asked); err != nil {
			return err
		}
		if err := e.parseResources(c); err != nil {
			return err
		}
		if err := e.parseAccess(c); err != nil {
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

// setJWT puts a setting of the identity provider into c.
func (e setting) setJWT(c *node.Config) {
	switch e.Name {
	case "jwt-keys":
		c.JWT.Keys = e.Value
	case "jwt-issuer":
		c.JWT.Issuer = e.Value
	case "jwt-audience":
		c.JWT.Audience = e.Value
	case "jwt-role-claim":
		c.JWT.RoleClaim = e.Value
	case "jwt-roles":
		c.JWT.Roles = strings.FieldsFunc(e.Value, func(r rune) bool { return r == ',' || r == ' ' })
	}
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
			return usage{fmt.Errorf("--rate-limits must be enforce or count, not %q", e.Value)}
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
				return usage{fmt.Errorf("--allow-everyone-without-acl must be true, false or auto, not %q", e.Value)}
			}
			c.EveryoneWithoutACL = &everyone
		}
	case "kafka-session":
		if c.KafkaSession, err = time.ParseDuration(e.Value); err != nil || c.KafkaSession < 0 {
			return usage{fmt.Errorf("--kafka-session %q is not a duration such as 1h", e.Value)}
		}
	case "log-min-duration-statement":
		c.LogMinDuration, err = slowThreshold(e.Value)
	case "llm-rows":
		if c.LLM.Rows, err = strconv.Atoi(e.Value); err != nil || c.LLM.Rows < 0 || c.LLM.Rows > 100 {
			return usage{fmt.Errorf("--llm-rows %q is not a number from 0 to 100", e.Value)}
		}
	case "max-view-lag":
		if c.MaxViewLag, err = time.ParseDuration(cmp.Or(e.Value, "0")); err != nil || c.MaxViewLag != 0 && c.MaxViewLag < 100*time.Millisecond {
			return usage{fmt.Errorf("--max-view-lag %q is not a duration of 100ms or more, such as 10s", e.Value)}
		}
	case "max-slot-lag":
		if c.MaxSlotLag, err = time.ParseDuration(e.Value); err != nil || c.MaxSlotLag < 5*time.Minute {
			return usage{fmt.Errorf("--max-slot-lag %q is not a duration of 5 minutes or more, such as 24h", e.Value)}
		}
	case "history":
		if c.History, err = time.ParseDuration(e.Value); err != nil || c.History < time.Minute {
			return usage{fmt.Errorf("--history %q is not a duration of a minute or more, such as 24h", e.Value)}
		}
	case "mcp-tools":
		c.MCPTools, err = mcp.Declared(e.Value)
	case "mcp-writes":
		if c.MCPWrites, err = strconv.ParseBool(e.Value); err != nil {
			return usage{fmt.Errorf("--mcp-writes must be true or false, not %q", e.Value)}
		}
	case "offsets-retention-minutes":
		minutes, perr := strconv.ParseInt(e.Value, 10, 32)
		if perr != nil || minutes < 1 {
			return usage{fmt.Errorf("--offsets-retention-minutes %q is not a positive number of minutes", e.Value)}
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
			return usage{fmt.Errorf("--brokers-accept-loss must be true or false, not %q", e.Value)}
		}
	case e.Name == "brokers-resume":
		if c.Cluster.Resume, err = strconv.ParseBool(e.Value); err != nil {
			return usage{fmt.Errorf("--brokers-resume must be true or false, not %q", e.Value)}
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
			return usage{fmt.Errorf("--follow must be true or false, not %q", e.Value)}
		}
	case e.Name == "without-views":
		if c.WithoutViews, err = strconv.ParseBool(e.Value); err != nil {
			return usage{fmt.Errorf("--without-views must be true or false, not %q", e.Value)}
		}
	}
	return nil
}

// rate reads a number a second.
func (e setting) rate() (float64, error) {
	rate, err := strconv.ParseFloat(e.Value, 64)
	if err != nil || !(rate >= 0) || rate > 1e9 {
		return 0, usage{fmt.Errorf("--%s %q is not a rate per second, such as 100", e.Name, e.Value)}
	}
	return rate, nil
}

func slowThreshold(value string) (*time.Duration, error) {
	if value == "" || value == "-1" {
		return nil, nil
	}
	least, err := time.ParseDuration(value)
	if err != nil || least < 0 {
		return nil, usage{fmt.Errorf("--log-min-duration-statement %q is not a duration such as 250ms", value)}
	}
	return &least, nil
}
