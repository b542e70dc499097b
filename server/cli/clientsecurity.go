package cli

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/miracledb/miracledb/internal/certs"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

// flagOrEnvironment is the value of a client's flag, else of its environment variable.
func flagOrEnvironment(cmd *cobra.Command, flag string) string {
	if f := cmd.Flags().Lookup(flag); f != nil && f.Changed {
		return f.Value.String()
	}
	return os.Getenv(environment(flag))
}

// credentials are the command's user, "": nobody, and its password.
func credentials(cmd *cobra.Command) (user, password string, err error) {
	user, password = flagOrEnvironment(cmd, "user"), os.Getenv("MIRACLEDB_PASSWORD")
	if file := flagOrEnvironment(cmd, "password-file"); file != "" {
		password, err = passwordFrom(file)
	}
	return user, password, err
}

// clientSecurity is how a command's Kafka client comes in: see addBrokersFlag.
func clientSecurity(cmd *cobra.Command) ([]kgo.Opt, error) {
	var options []kgo.Opt
	config, err := clientTLS(cmd)
	if err != nil {
		return nil, err
	}
	if config != nil {
		options = append(options, kgo.DialTLSConfig(config))
	}
	user, password, err := credentials(cmd)
	if err != nil || user == "" {
		return options, err
	}
	if password == "" {
		return nil, usage{fmt.Errorf("no password for user %s\nhint: --password-file FILE, or MIRACLEDB_PASSWORD", user)}
	}
	auth := scram.Auth{User: user, Pass: password}
	if access.Prepare(password) != password { // see newUserCreate
		return append(options, kgo.SASL(auth.AsSha512Mechanism())), nil
	}
	return append(options, kgo.SASL(auth.AsSha256Mechanism())), nil
}

// clientTLS trusts the authority of --tls-ca, and is nil without one.
func clientTLS(cmd *cobra.Command) (*tls.Config, error) {
	config, err := certs.Client{CA: flagOrEnvironment(cmd, "tls-ca")}.Config()
	if err != nil {
		return nil, usage{fmt.Errorf("--tls-ca: %w", err)}
	}
	return config, nil
}

// passwordFrom is the first line of a file.
func passwordFrom(file string) (string, error) {
	f, err := os.Open(file)
	if err != nil {
		return "", errs.New(errs.NotFound, "password file: %w", err)
	}
	defer func() { _ = f.Close() }()
	return firstLine(f, file)
}

func firstLine(r io.Reader, name string) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(r, 4096)).ReadString('\n')
	if line = strings.TrimRight(line, "\r\n"); line == "" {
		return "", errs.New(errs.Invalid, "there is no password in the first line of %s (%w)", name, err)
	}
	return line, nil
}
