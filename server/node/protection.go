package node

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/kafka"
)

// A backup has no options and no certificates, so a restored copy could serve its original's data with less protection. The leader therefore
// stores in the log which protecting options it has, and the first start of a copy needs them too.

const clusterTLSOption = "--cluster-tls-cert"

// protection returns the options of c that keep clients out, in order.
func (c Config) protection() []string {
	has := map[string]bool{
		"--secure":        c.Secure,
		"--tls-cert":      c.TLS.Enabled(),
		"--tls-client-ca": c.TLS.ClientCA != "",
		"--kafka-auth=" + string(kafka.AuthenticateAlways): c.KafkaAuth == kafka.AuthenticateAlways && !c.Secure,
		"--allow-everyone-without-acl=false":               c.EveryoneWithoutACL != nil && !*c.EveryoneWithoutACL,
		clusterTLSOption:                                   c.ClusterTLS.Enabled(),
	}
	maps.DeleteFunc(has, func(_ string, set bool) bool { return !set })
	return slices.Sorted(maps.Keys(has))
}

// checkProtection refuses the first start of a restored directory without the options that protect its original.
func (n *Node) checkProtection() error {
	if len(n.dir.Meta.Protection) == 0 {
		return nil
	}
	c := n.config
	missing := slices.DeleteFunc(slices.Clone(n.dir.Meta.Protection), func(option string) bool {
		isImplied := c.Secure && strings.HasPrefix(option, "--kafka-auth")
		return slices.Contains(c.protection(), option) || isImplied || option == clusterTLSOption && !c.clustered()
	})
	if len(missing) > 0 && !c.Insecure {
		return errs.New(errs.Invalid, "%s is a copy of a server with %s", n.dir.Path, strings.Join(missing, ", ")).
			WithHint("Start it with these options too, or with --secure=false to serve its data with less protection.")
	}
	n.dir.Meta.Protection = nil
	return n.dir.WriteMeta()
}

// recordProtection stores the leader's protecting options in the log. They replace those of the original in a restored directory.
func (n *Node) recordProtection(ctx context.Context) error {
	var value []byte
	if options := n.config.protection(); len(options) > 0 {
		value = []byte(strings.Join(options, " "))
	}
	if !slices.Equal(n.Log.Properties().Values[backup.ProtectionProperty], value) {
		err := termWriter{n.Log, n}.ChangeProperties(ctx, func(*log.Properties) (map[string][]byte, error) {
			return map[string][]byte{backup.ProtectionProperty: value}, nil
		})
		if err != nil { // A server must start on a full disk too.
			n.slog.Warn("cannot store the options that a restored copy needs", "error", err)
		}
	}
	return nil
}
