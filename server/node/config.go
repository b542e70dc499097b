package node

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/connectors/iceberg"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/connectors/mcp"
	"github.com/miracledb/miracledb/connectors/registry"
	"github.com/miracledb/miracledb/connectors/webhook"
	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/server/node/raftmember"
)

// Address is the address of a listener. Asked says that the user has chosen it. Any other address moves to the next free port if its port
// is taken.
type Address struct {
	HostPort string
	Asked    bool
}

// Config has all settings of a node. The zero value is the default.
type Config struct {
	Host  Host   `json:"-"`
	Data  string // the data directory; ./data by default
	Kafka Address
	// KafkaTLS is an optional second listener, for Kafka clients that use TLS.
	KafkaTLS Address
	PG       Address
	HTTP     Address
	// PGLeader is an optional second PostgreSQL listener, whose sessions run on the leader.
	PGLeader Address
	// TLS is the server's certificate for KafkaTLS, and for PostgreSQL clients that ask for TLS. Where clients of KafkaTLS must present a
	// certificate of their own, PostgreSQL clients may.
	TLS certs.Options
	// Trust are the addresses whose SQL and HTTP clients are treated like clients on this machine: a role without a password can log in
	// from them.
	Trust []netip.Prefix
	// Secure requires TLS and credentials on every listener, and trusts no address.
	Secure bool
	// Insecure says that the operator has turned Secure off explicitly. A restored copy may then be less protected than its original.
	Insecure bool
	// TrustedProxies are the senders whose forwarding headers are trusted. The default is this machine.
	TrustedProxies []netip.Prefix
	// HTTPHosts are the host names under which HTTP clients on this machine may address the server, besides localhost and the machine's own
	// name.
	HTTPHosts []string
	// JWT names the identity provider whose tokens HTTP accepts.
	JWT identity.JWT
	// WebhookHosts are the hosts that webhooks may call; none by default.
	WebhookHosts webhook.Hosts
	// Iceberg is the catalog that publications export to; none by default.
	Iceberg iceberg.Config
	// Limits are the rate limits of clients.
	Limits access.Limits
	// KafkaAuth says when Kafka clients must authenticate. By default they must as soon as there is a user.
	KafkaAuth kafka.Authentication
	// KafkaSession is how long an authentication is valid. By default it lasts as long as its connection.
	KafkaSession time.Duration
	// OffsetsRetention is how long unused committed offsets are kept, 7 days by default.
	OffsetsRetention time.Duration
	// History is how far back tables and views can be read, 1 h by default.
	History time.Duration
	// MaxSlotLag is for how long a replication slot keeps changes that its subscriber has not confirmed, 7 days by default.
	MaxSlotLag time.Duration
	// Archive configures the continuous archive. With the zero value there is none.
	Archive Archive
	// TableLogRetention is how long the topics of tables keep records that the stores have applied. By default they keep them forever.
	TableLogRetention time.Duration
	// SuperUsers may do everything, as with Kafka's super.users. The default is the user miracledb.
	SuperUsers []access.Principal
	// EveryoneWithoutACL is Kafka's allow.everyone.if.no.acl.found. For the default, see kafka.Options.
	EveryoneWithoutACL *bool
	// BootstrapUser is created at the start, with BootstrapPassword, if there are no users.
	BootstrapUser, BootstrapPassword string
	// ClusterAddress is the HOST:PORT to which the other members of a cluster connect. It is empty unless the node is a member of a
	// cluster.
	ClusterAddress string
	// Shard is the part of each sharded stream that a node with Brokers and ClusterAddress holds, 1/1 by default.
	Shard log.Shard
	// Join are addresses of members, at which a new member asks to be admitted.
	Join []string
	// Follow keeps the node from ever leading, in a Raft cluster or over Brokers.
	Follow bool
	// Advertise is the host name that is advertised to clients. The default is the host of the listener, or of ClusterAddress.
	Advertise string
	// AdvertisePort is the port that is advertised to Kafka clients, for KafkaTLS if that is set. The default is the listener's port.
	AdvertisePort uint16
	// ClusterTLS is the certificate that members present to each other. Its ClientCA is the cluster's certificate authority.
	ClusterTLS certs.Options
	// ClusterKeep is how much old journal a member keeps only for other members that lag. A member that lags further must copy a snapshot.
	// The default is 1 GiB, or a sixteenth of a small volume.
	ClusterKeep limit.Bytes
	// Version names the release to the other members.
	Version string
	// ClusterDial connects to another member, by default over TCP. Tests cut and slow links with it.
	ClusterDial func(ctx context.Context, address string) (net.Conn, error) `json:"-"`
	// MaxAge is the default of miracledb.max_age, above which a follower also refuses logins. It is 10 s unless a test sets it.
	MaxAge time.Duration
	// Replicate decides the roles of a node without ClusterAddress and Brokers. Only tests set it.
	Replicate func(Log) log.Replicated `json:"-"`
	// Brokers are the addresses of a Kafka cluster that holds the log. Without them the log is in Data, and Kafka clients connect to the
	// listener Kafka.
	Brokers []string
	// Cluster says how the node connects to the Kafka cluster of Brokers.
	Cluster Cluster
	// Registry is the schema registry of the producers of Brokers.
	Registry registry.RemoteOptions
	// Log has the size options of the log in Data. Its Dir is derived from Data.
	Log broker.Options
	// Memory is the budget of the server and its analytical engine together. The default is memory.DefaultTotal.
	Memory limit.Bytes
	// WithoutViews starts the node for repairs, so that no materialized view is computed or can be read.
	WithoutViews bool
	// MaxViewLag is how far the views may be behind before producers are slowed. By default there is no limit.
	MaxViewLag time.Duration
	// RecoveryPatience is how long a starting node waits for its views before it serves the tables and the log, three seconds by default.
	RecoveryPatience time.Duration
	// MaxTransaction limits the changes of one transaction where they cannot spill to disk. The default is an eighth of Memory.
	MaxTransaction limit.Bytes
	// Spill has the sizes above which data in memory moves to disk. Tests lower them.
	Spill Spill
	// BeforeStep lets tests make a view slow, or stop it by a panic: see runner.Options.
	BeforeStep func(context.Context, delta.RelationID)
	// Pace is how long small writes gather before they are applied: see runner.Options. Tests raise it.
	Pace time.Duration
	// EngineMemory limits the analytical engine. The default is nearly a quarter of Memory.
	EngineMemory limit.Bytes
	// MCPTools are an operator's own tools for assistants at /mcp; MCPWrites lets assistants change data.
	MCPTools  []mcp.Tool
	MCPWrites bool
	// LogMinDuration is the default of log_min_duration_statement. If it is nil, no statement is logged.
	LogMinDuration *time.Duration
	// LLM is the language model to which questions in English may be sent. With the zero value there is none.
	LLM LLM
	// TextModels are the models that ner() and sentiment() use on request.
	TextModels TextModels
	// EngineCommand starts the analytical engine's process. The default runs this binary.
	EngineCommand []string
	// WarmEngine starts that process together with the node, instead of at the first query that needs it.
	WarmEngine bool

	// replacement tracks the replacement of a member's damaged data by a copy from another member. It outlasts the Node, so Serve sets it.
	replacement *raftmember.Replacement
	// VerifyReplacedRows stops the node if the old row that a commit carries differs from the row in the heap. It is for tests.
	VerifyReplacedRows bool
}

// Spill says how much of each kind of data is held in memory. The zero values select the defaults for servers.
type Spill struct {
	Transaction limit.Bytes   // of a transaction's changes: see txn.Options
	Tick        int64         // records that take effect at once: see runner.Options
	Commit      int           // rows of a commit for which other relations wait: see runner.Options
	Batch       limit.Bytes   // of what is written to a heap at once: see heap.Options
	Undo        int           // undo records between two removals of old ones: see heap.Options
	Query       limit.Bytes   // of the rows that a query sorts, joins or groups: see exec.Options
	State       bool          // views keep no state in memory between steps: see runner.Options
	Checkpoint  int64         // records after which the views are saved: see runner.Options
	Circuit     circuit.Sizes // of the pieces and partitions of circuits: see runner.Options
	Columns     limit.Bytes   // of a relation's rows that the column store keeps in memory: see columnar.Options.RelationTail
	Changes     limit.Bytes   // of the changes that wait for views: see runner.Options
	Backlog     limit.Bytes   // of one relation's changes that wait for a view, in memory or not: see runner.Options
	Migration   int64         // rows from which a migration works beside writers and readers: see schemachange.Options.LongWork
	// CheckpointInterval is the longest time between two checkpoints: see runner.Options.
	CheckpointInterval time.Duration
}

// Cluster has the name and the credentials with which a node uses an external Kafka cluster.
type Cluster struct {
	Name string // the database's name; external.DefaultName by default
	TLS  certs.Client
	// User authenticates with Password through the SASL Mechanism: see external.Security.
	User, Password, Mechanism string
	// AcceptLoss lets the node start although the cluster has removed records that are needed, and clears the alarms about them.
	AcceptLoss bool
	// Resume makes the restored backup of a shard a member of a new database.
	Resume bool
	// Replication is the replication factor of the topics that the node creates. For the default, see external.Options.
	Replication int
}

// LLM is an endpoint with OpenAI's chat completions API. It receives questions, the schema, and as many rows of each table as Rows says.
type LLM struct {
	URL, Model, KeyFile string
	Rows                int
}

// settings returns the SQL settings through which features/nlp finds the endpoint.
func (l LLM) settings() map[string]string {
	return map[string]string{"miracledb.llm_url": l.URL, "miracledb.llm_model": l.Model, "miracledb.llm_key_file": l.KeyFile,
		"miracledb.llm_rows": strconv.Itoa(l.Rows)}
}

func (l LLM) validate() error {
	if l.URL == "" {
		if l != (LLM{}) {
			return errs.New(errs.Invalid, "--llm-model, --llm-key-file and --llm-rows require --llm-url")
		}
		return nil
	}
	if u, err := url.Parse(l.URL); err != nil || !isWebURL(u) {
		return errs.New(errs.Invalid, "--llm-url %q is not an address such as http://127.0.0.1:11434/v1", l.URL)
	}
	return nil
}

func isWebURL(u *url.URL) bool { return (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" }

// security returns the node's SASL credentials. It leaves out TLS.
func (c *Cluster) security() external.Security {
	return external.Security{User: c.User, Password: c.Password, Mechanism: c.Mechanism}
}

func (c *Cluster) options() (o external.Options, err error) {
	o = external.Options{Name: c.Name, AcceptLoss: c.AcceptLoss, Replication: c.Replication, Security: c.security()}
	o.Security.TLS, err = c.TLS.Config()
	return o, err
}

// brokerList returns the value of --brokers, which is empty without brokers.
func (c Config) brokerList() string { return strings.Join(c.Brokers, ",") }

// Default addresses.
const (
	DefaultKafka = "127.0.0.1:9092"
	DefaultPG    = "127.0.0.1:5432"
	DefaultHTTP  = "127.0.0.1:8080"
)

// DefaultSuperUser is the super user unless SuperUsers names others. It is the first user, and the superuser in SQL.
const DefaultSuperUser = "User:miracledb"

func (c Config) withDefaults() Config {
	c.Host = c.Host.withDefaults()
	if c.Data == "" {
		c.Data = "data"
	}
	if c.sharded() && c.Shard.IsZero() {
		c.Shard = log.Shard{Index: 1, Count: 1}
	}
	if c.SuperUsers == nil && len(c.Brokers) == 0 {
		c.SuperUsers = []access.Principal{DefaultSuperUser}
	}
	c.Kafka.HostPort = cmp.Or(c.Kafka.HostPort, DefaultKafka)
	c.PG.HostPort = cmp.Or(c.PG.HostPort, DefaultPG)
	c.HTTP.HostPort = cmp.Or(c.HTTP.HostPort, DefaultHTTP)
	return c
}

// Validate returns all errors of the configuration at once.
func (c Config) Validate() error {
	var faults []error
	for name, a := range map[string]Address{"--kafka": c.Kafka, "--kafka-tls": c.KafkaTLS, "--pg": c.PG, "--pg-leader": c.PGLeader, "--http": c.HTTP} {
		if a.HostPort == "" {
			continue
		}
		if _, _, err := net.SplitHostPort(a.HostPort); err != nil {
			faults = append(faults, errs.New(errs.Invalid, "%s %q is not HOST:PORT", name, a.HostPort))
		}
	}
	if err := errors.Join(c.TLS.Validate(), c.JWT.Validate(context.Background())); err != nil {
		faults = append(faults, err)
	}
	if c.KafkaTLS.HostPort != "" && !c.TLS.Enabled() {
		faults = append(faults, errs.New(errs.Invalid, "--kafka-tls needs a certificate: --tls-cert and --tls-key"))
	}
	switch c.KafkaAuth {
	case "", kafka.AuthenticateWithUsers, kafka.AuthenticateAlways, kafka.AuthenticateNever:
	default:
		faults = append(faults, errs.New(errs.Invalid, "--kafka-auth must be auto, required or none, not %q", c.KafkaAuth))
	}
	for _, b := range c.Brokers {
		if _, _, err := net.SplitHostPort(b); err != nil {
			faults = append(faults, errs.New(errs.Invalid, "--brokers %q is not HOST:PORT", b))
		}
	}
	faults = append(faults, c.validateCluster(), c.validateMembership(), c.ValidateSecure(), c.LLM.validate(), c.TextModels.validate(), c.WebhookHosts.Validate(), c.Iceberg.Validate())
	faults = append(faults, c.validateArchive())
	if c.MaxViewLag != 0 && len(c.Brokers) > 0 {
		faults = append(faults, errs.New(errs.Invalid, "--max-view-lag cannot be used with --brokers, whose producers do not pass through this server"))
	}
	if (c.BootstrapUser == "") != (c.BootstrapPassword == "") {
		faults = append(faults, errs.New(errs.Invalid, "--bootstrap-user and --bootstrap-password-file must be given together"))
	}
	if c.Memory != 0 && c.Memory < LeastMemory {
		faults = append(faults, errs.New(errs.Invalid, "--memory is %v, and must be at least %v", c.Memory, LeastMemory))
	}
	if st, err := vfs.OrDefault(c.Host.FS).Stat(c.Data); c.Data != "" && err == nil && !st.IsDir() {
		faults = append(faults, errs.New(errs.Invalid, "--data %s is not a directory", c.Data))
	}
	return errors.Join(faults...)
}

// validateCluster checks the flags that concern an external Kafka cluster. Some of them require --brokers, and others cannot be used with
// it.
func (c Config) validateCluster() error {
	if len(c.Brokers) == 0 {
		if c.Registry != (registry.RemoteOptions{}) {
			return errs.New(errs.Invalid, "--registry is the schema registry of a Kafka cluster: name the cluster with --brokers")
		}
		if c.Cluster != (Cluster{}) {
			return errs.New(errs.Invalid, "--brokers-name and the other --brokers-* flags require a Kafka cluster: name it with --brokers")
		}
		return nil
	}
	var conflicting []string
	for _, f := range []struct {
		name string
		set  bool
	}{
		{"--kafka", c.Kafka.Asked},
		{"--kafka-tls", c.KafkaTLS.HostPort != ""},
		{"--kafka-auth", c.KafkaAuth != "" && c.KafkaAuth != kafka.AuthenticateWithUsers},
		{"--kafka-session", c.KafkaSession != 0},
		{"--offsets-retention-minutes", c.OffsetsRetention != 0},
		{"--super-users", c.SuperUsers != nil},
		{"--allow-everyone-without-acl", c.EveryoneWithoutACL != nil},
		{"--bootstrap-user", c.BootstrapUser != "" && !c.Secure},
		{"--tls-client-ca", c.TLS.ClientCA != ""},
	} {
		if f.set {
			conflicting = append(conflicting, f.name)
		}
	}
	var faults []error
	if len(conflicting) > 0 {
		faults = append(faults, errs.New(errs.Invalid, "--brokers closes this server's Kafka port, so it cannot be used with %s: Kafka clients connect to the cluster, which has its own users and ACLs",
			strings.Join(conflicting, ", ")))
	}
	if c.Cluster.Name != "" {
		faults = append(faults, external.CheckName(c.Cluster.Name))
	}
	security := c.Cluster.security()
	return errors.Join(append(faults, c.Cluster.TLS.Validate(), security.Validate(), c.Registry.Validate())...)
}

// portsTried is how many of the following ports are tried when a port is taken.
const portsTried = 100

// listen opens a listener for clients.
func (h Host) listen(a Address) (net.Listener, error) {
	ln, err := h.Listen(a.HostPort)
	if err == nil {
		return ln, nil
	}
	if a.Asked {
		return nil, errs.New(errs.Unavailable, "cannot listen on %s: %w", a.HostPort, err).
			WithHint("Another program is using the port: stop it, or choose another address.")
	}
	host, port, serr := net.SplitHostPort(a.HostPort)
	first, perr := strconv.Atoi(port)
	if serr != nil || perr != nil {
		return nil, err
	}
	for p := first + 1; p <= first+portsTried; p++ {
		if ln, nerr := h.Listen(net.JoinHostPort(host, strconv.Itoa(p))); nerr == nil {
			return ln, nil
		}
	}
	return nil, errs.New(errs.Unavailable, "no free port from %s on: %w", a.HostPort, err)
}
