package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/node"
)

// dialTimeout is how long a command waits for a server's first answer.
const dialTimeout = 5 * time.Second

func addBrokersFlag(cmd *cobra.Command) {
	cmd.Flags().String("brokers", "", "Kafka addresses, HOST:PORT,... (default: MIRACLEDB_KAFKA, else kafka in the file MIRACLEDB_CONFIG, else "+node.DefaultKafka+")")
	addUserFlags(cmd, "no TLS")
}

// addUserFlags adds the flags for authentication, once. withoutCA says what the command does when no CA is named.
func addUserFlags(cmd *cobra.Command, withoutCA string) {
	if cmd.Flags().Lookup("user") != nil {
		return
	}
	cmd.Flags().String("user", "", "user to authenticate as (default: MIRACLEDB_USER, else none)")
	cmd.Flags().String("password-file", "", "file whose first line is the password (default: MIRACLEDB_PASSWORD)")
	cmd.Flags().String("tls-ca", "", "CA certificate to trust: a PEM file, or \"system\" (default: MIRACLEDB_TLS_CA, else "+withoutCA+")")
}

func addServerFlag(cmd *cobra.Command) {
	addUserFlags(cmd, "system for an https:// server")
	cmd.Flags().String("server", "", "URL of the running server (default: from MIRACLEDB_HTTP, else from the setting http in the file that MIRACLEDB_CONFIG names, else http://"+node.DefaultHTTP+")")
}

// serverURL is the address of the HTTP server that this command asks. Its requests come in as the command's user from then on.
func serverURL(cmd *cobra.Command) (string, error) {
	user, password, err := credentials(cmd)
	if err != nil {
		return "", err
	}
	config, err := clientTLS(cmd)
	if err != nil {
		return "", err
	}
	l := login{user: user, password: password}
	if config != nil {
		transport := http.DefaultTransport.(*http.Transport).Clone()
		transport.TLSClientConfig, l.transport = config, transport
	}
	cmd.SetContext(context.WithValue(cmd.Context(), loginKey{}, l))
	if f := cmd.Flags().Lookup("server"); f.Changed {
		if !strings.Contains(f.Value.String(), "://") {
			return "", usage{fmt.Errorf("--server %q is not a URL\nhint: write http://HOST:PORT or https://HOST:PORT", f.Value)}
		}
		return strings.TrimSuffix(f.Value.String(), "/"), nil
	}
	s, err := loadSettings(cmd)
	if err != nil {
		return "", err
	}
	if wantsTLS(cmd, s) {
		return "https://" + s.named(s.value("http")), nil
	}
	return "http://" + reachable(s.value("http")), nil
}

type loginKey struct{}

// login is who a command's requests come in as; see serverURL.
type login struct {
	user, password string
	transport      http.RoundTripper // nil: the default
}

// do sends a request, with the token of MIRACLEDB_TOKEN, or the command's user and password.
func do(r *http.Request) (*http.Response, error) {
	l, _ := r.Context().Value(loginKey{}).(login)
	if token := os.Getenv("MIRACLEDB_TOKEN"); token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	} else if l.user != "" {
		r.SetBasicAuth(l.user, l.password)
	}
	resp, err := (&http.Client{CheckRedirect: followToLeader, Transport: l.transport}).Do(r)
	if refused := untrusted(err); refused != nil {
		return nil, refused
	}
	if err != nil {
		return nil, errs.New(errs.Unavailable, "no server answers: %w", err).
			WithHint("Start one with `miracledb serve`, or name another with --server http://HOST:PORT.")
	}
	return resp, nil
}

// followToLeader follows a follower's redirect, unless the credentials would be left out because it leads to another host. The answer then names the leader.
func followToLeader(next *http.Request, via []*http.Request) error {
	if len(via) > 3 || next.Header.Get("Authorization") != via[0].Header.Get("Authorization") {
		return http.ErrUseLastResponse
	}
	return nil
}

// notReady is the refusal of a server that asks for the request again later.
type notReady struct{ error }

func (e notReady) Unwrap() error { return e.error }

// exchangeJSON sends a request to an address of the server, and decodes the answer. body and answer may be nil. lost says that no answer has arrived.
func exchangeJSON(ctx context.Context, server, method, address string, body, answer any) (lost bool, err error) {
	var content []byte
	if body != nil {
		if content, err = json.Marshal(body); err != nil {
			return false, err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(content))
	if err != nil {
		return false, usage{err}
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := do(r)
	if err != nil {
		return true, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != "" {
		return false, notReady{refusal(server, resp)}
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		return false, refusal(server, resp)
	}
	if answer == nil {
		return false, nil
	}
	if err := json.NewDecoder(resp.Body).Decode(answer); err != nil {
		return true, errs.New(errs.Unavailable, "the answer of %s is not complete JSON: %w", server, err)
	}
	return false, nil
}

// callRoute is exchangeJSON with the command's server.
func callRoute(cmd *cobra.Command, method, path string, body, answer any) error {
	server, err := serverURL(cmd)
	if err == nil {
		_, err = exchangeJSON(cmd.Context(), server, method, server+path, body, answer)
	}
	return err
}

// get asks an address of the server for JSON.
func get(ctx context.Context, server, address string, answer any) error {
	_, err := exchangeJSON(ctx, server, http.MethodGet, address, nil, answer)
	return err
}

func addJSONFlag(cmd *cobra.Command) { cmd.Flags().Bool("json", false, "print JSON") }

func wantsJSON(cmd *cobra.Command) bool {
	on, err := cmd.Flags().GetBool("json")
	return err == nil && on
}

// brokers are the addresses that a Kafka client of this command begins with.
func brokers(cmd *cobra.Command) ([]string, error) {
	if f := cmd.Flags().Lookup("brokers"); f.Changed {
		return strings.Split(f.Value.String(), ","), nil
	}
	s, err := loadSettings(cmd)
	if err != nil {
		return nil, err
	}
	if s.secure() {
		return []string{s.named(cmp.Or(s.value("kafka-tls"), s.value("kafka")))}, nil
	}
	return []string{reachable(s.value("kafka"))}, nil
}

func (s settings) secure() bool {
	on, _ := strconv.ParseBool(s.value("secure"))
	return on
}

// wantsTLS reports whether a command reaches the configured HTTP or PostgreSQL listener by verified TLS. MIRACLEDB_TLS_CA alone may be
// meant for Kafka.
func wantsTLS(cmd *cobra.Command, s settings) bool {
	return s.secure() || cmd.Flags().Changed("tls-ca")
}

// named is the address of a listener under the name of --advertise, for which its certificate is valid.
func (s settings) named(hostPort string) string {
	host := s.value("advertise")
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if _, port, err := net.SplitHostPort(hostPort); err == nil && host != "" {
		return net.JoinHostPort(host, port)
	}
	return reachable(hostPort)
}

// untrusted explains an error about the server's certificate, and is nil for any other.
func untrusted(err error) error {
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return errs.New(errs.Unavailable, "the server's certificate is not accepted: %w", e.Err).
			WithHint("Name its certificate authority with --tls-ca FILE, and connect by a host name that the certificate covers.")
	}
	return nil
}

// reachable is the address at which a server that listens on hostPort is met from this machine.
func reachable(hostPort string) string {
	host, port, err := net.SplitHostPort(hostPort)
	if err == nil && (host == "" || host == "0.0.0.0" || host == "::") {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return hostPort
}

// kafkaClient returns a client whose server has answered. Close it.
func kafkaClient(cmd *cobra.Command, options ...kgo.Opt) (*kgo.Client, error) {
	seeds, err := brokers(cmd)
	if err != nil {
		return nil, err
	}
	security, err := clientSecurity(cmd)
	if err != nil {
		return nil, err
	}
	base := append([]kgo.Opt{kgo.SeedBrokers(seeds...), kgo.ClientID("miracledb"), kgo.RequestRetries(3)}, security...)
	client, err := kgo.NewClient(append(base, options...)...)
	if err != nil {
		return nil, usage{err}
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), dialTimeout)
	defer cancel()
	err = client.Ping(ctx)
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		client.Close()
		// The server says whether the password is wrong or a limit holds.
		_, why, _ := strings.Cut(err.Error(), kerr.SaslAuthenticationFailed.Error()+": ")
		return nil, errs.New(errs.Denied, "%s: %s", strings.Join(seeds, ","), cmp.Or(strings.TrimPrefix(why, "authentication failed: "), err.Error()))
	}
	if refused := untrusted(err); refused != nil {
		client.Close()
		return nil, refused
	}
	if err != nil {
		client.Close()
		return nil, notConnected(strings.Join(seeds, ","), err)
	}
	return client, nil
}

// notConnected distinguishes an address without a server from a server that ends the connection.
func notConnected(address string, err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" || errors.Is(err, context.DeadlineExceeded) {
		return errs.New(errs.Unavailable, "no Kafka server answers at %s: %w", address, err).
			WithHint("Start one with `miracledb serve`, or name another with --brokers HOST:PORT.")
	}
	if strings.Contains(err.Error(), "is TLS missing?") { // the library exports no value for this case
		err = errors.New("it probably requires TLS")
	}
	return errs.New(errs.Unavailable, "the server at %s did not accept the Kafka connection: %w", address, err).
		WithHint("If it requires a user, add --user. Give --tls-ca if it uses TLS, and only then. Check that this is its Kafka port.")
}

// plainDenials replaces the Kafka library's descriptions of authorization errors, and keeps their codes.
var plainDenials = strings.NewReplacer(
	kerr.TopicAuthorizationFailed.Error(), "permission denied for the topic (TOPIC_AUTHORIZATION_FAILED)",
	kerr.GroupAuthorizationFailed.Error(), "permission denied for the group (GROUP_AUTHORIZATION_FAILED)")

// aclHint reports what to do about a Kafka authorization error, and is empty for any other error.
func aclHint(err error) string {
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		return "This needs a permission on the cluster. Authenticate as a superuser (--user miracledb), or ask one for an ACL."
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return "Check the topic's name, and ask its owner for GRANT SELECT to read it or GRANT INSERT to write it. Other operations need an ACL or a superuser."
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return "Ask a superuser for an ACL on the consumer group: a grant in SQL covers only topics."
	}
	return ""
}

// withAdmin runs f with an admin client.
func withAdmin(cmd *cobra.Command, f func(context.Context, *kadm.Client) error) error {
	client, err := kafkaClient(cmd)
	if err != nil {
		return err
	}
	defer client.Close()
	return f(cmd.Context(), kadm.NewClient(client))
}

// noTopic is the error of a topic that is not there.
func noTopic(name string) error {
	return errs.New(errs.NotFound, "there is no topic %q", name).
		WithHint("`miracledb topic list` lists the topics; `miracledb topic create %s` creates it.", name)
}

// oneArg asks for exactly one argument of a name.
func oneArg(name string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == 1 {
			return nil
		}
		return usage{fmt.Errorf("%s takes one argument, %s, got %d\nhint: see %s --help", c.CommandPath(), name, len(args), c.CommandPath())}
	}
}

// parent is a command that only groups others.
func parent(use, short string, children ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Example: children[0].Example,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return c.Help()
			}
			return usage{fmt.Errorf("%s has no command %q\nhint: see %s --help", c.CommandPath(), args[0], c.CommandPath())}
		}}
	cmd.AddCommand(children...)
	return cmd
}
