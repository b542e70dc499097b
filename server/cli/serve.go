package cli

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/server/node"
)

func newServe() *cobra.Command {
	var c node.Config
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a server",
		Long: `serve runs a server on a data directory. Kafka clients connect to --kafka, PostgreSQL clients to --pg, and HTTP and
WebSocket clients to --http. If a default port is taken, the server uses the next free one and logs it.
With --brokers the log is in an external Kafka cluster, to which Kafka clients connect instead.`,
		Example: "  miracledb serve\n  miracledb serve --data /var/lib/miracledb --pg 0.0.0.0:5432\n  miracledb serve --brokers kafka1:9092,kafka2:9092\n  miracledb serve --kafka-tls 0.0.0.0:9093 --tls-cert server.pem --tls-key server.key",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := loadSettings(cmd)
			if err != nil {
				return err
			}
			if err := s.apply(&c); err != nil {
				return err
			}
			if err := c.ValidateSecure(); err != nil {
				return usage{err} // so that a service manager does not retry it
			}
			stopProfiler, err := startProfiler(s.value("pprof"))
			if err != nil {
				return err
			}
			defer stopProfiler()
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			return serve(ctx, cmd, c)
		},
	}
	addServeFlags(cmd)
	cmd.SetUsageFunc(groupedUsage)
	return cmd
}

// serve opens and runs a node until ctx ends.
func serve(ctx context.Context, cmd *cobra.Command, c node.Config) error {
	l := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
	for _, name := range unknownVariables(os.Environ()) {
		l.Warn("ignoring an unknown environment variable; miracledb serve --help lists the options", "name", name)
	}
	c.LimitHeap()
	workers.AllowSpareThreads()
	c.WarmEngine = true
	c.Version = version()
	return node.Serve(ctx, c, l, func(n *node.Node) error {
		following, stop := context.WithCancel(ctx)
		var followed sync.WaitGroup
		defer followed.Wait()
		defer stop()
		followed.Go(func() { followLimits(following, cmd, c.Limits, n.Limit, l) })
		return n.Run(ctx)
	})
}
