package cli

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/server/node"
)

// configInterval is how often the configuration file is looked at while a server runs.
const configInterval = 2 * time.Second

// followLimits gives a running server the rate limits of its configuration file whenever that has changed, until ctx ends. Other settings
// need a restart.
func followLimits(ctx context.Context, cmd *cobra.Command, now access.Limits, limit func(access.Limits), l *slog.Logger) {
	path := flagOrEnvironment(cmd, "config")
	if path == "" {
		return
	}
	changed := func() (at time.Time) {
		if st, err := os.Stat(path); err == nil {
			at = st.ModTime()
		}
		return at
	}
	for seen := changed(); clock.Sleep(ctx, configInterval); {
		at := changed()
		if at.Equal(seen) {
			continue
		}
		seen = at
		var c node.Config
		s, err := loadSettings(cmd)
		if err == nil {
			err = s.apply(&c)
		}
		if err != nil {
			l.Warn("the changed configuration is invalid, so the previous rate limits remain in use", "error", err)
		} else if c.Limits != now {
			now = c.Limits
			limit(now)
			l.Info("rate limits have changed", "user-rate", now.User, "address-rate", now.Address, "only counted", now.CountOnly)
		}
	}
}
