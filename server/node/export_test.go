package node

import "github.com/miracledb/miracledb/log"

// WithRoles lets a test decide the roles of a node that is alone.
func (c Config) WithRoles(replicate func(Log) log.Replicated) Config {
	c.replicate = replicate
	return c
}
