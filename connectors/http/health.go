package http

import (
	"context"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"
)

// Health is the server's status report.
type Health struct {
	Alarms  []Alarm    `json:"alarms" doc:"problems that need an operator"`
	Open    []Alarm    `json:"open" doc:"what clients can do without credentials or TLS; alarms too, once the server has a password or a public listener"`
	Ready   bool       `json:"ready"`
	Role    string     `json:"role" enum:"leader,follower" doc:"a single node is a leader"`
	Version string     `json:"version"`
	Started time.Time  `json:"started"`
	Doors   []Door     `json:"doors"`
	Groups  []Group    `json:"groups" doc:"Kafka's consumer groups"`
	Backup  *Backup    `json:"backup,omitempty" doc:"this server's latest backup"`
	Archive *Archive   `json:"archive,omitempty" doc:"of a leader with --archive"`
	Disk    Disk       `json:"disk"`
	Memory  int64      `json:"memory_bytes" doc:"memory of the server's process"`
	FreshAt *time.Time `json:"fresh_as_of,omitempty" doc:"tables and views have seen everything until then"`
}

// Alarm is a condition that needs an operator's attention.
type Alarm struct {
	Severity string `json:"severity" enum:"error,warning"`
	Message  string `json:"message"`
	Hint     string `json:"hint,omitempty"`
}

// Door is where clients connect.
type Door struct {
	Name        string `json:"name" example:"PostgreSQL"`
	Address     string `json:"address"`
	Connections *int   `json:"connections,omitempty" doc:"open connections, where they are counted"`
}

// Group is a consumer group.
type Group struct {
	Group   string     `json:"group"`
	Members int        `json:"members"`
	Lag     int64      `json:"lag" doc:"records that it has not committed yet"`
	Topics  []GroupLag `json:"topics"`
}

// GroupLag is a consumer group's part in a topic.
type GroupLag struct {
	Topic string `json:"topic"`
	Lag   int64  `json:"lag"`
}

// Backup is a backup that was made.
type Backup struct {
	Repo  string    `json:"repo"`
	ID    string    `json:"id"`
	Until time.Time `json:"until" doc:"it contains all appends up to this time"`
}

// Archive is the state of the continuous archive.
type Archive struct {
	Repo      string    `json:"repo"`
	From      time.Time `json:"from,omitzero" doc:"every time from then to until can be restored; absent before the first snapshot"`
	Until     time.Time `json:"until,omitzero"`
	Snapshot  time.Time `json:"snapshot,omitzero" doc:"when the newest snapshot was taken"`
	Lag       float64   `json:"lag_seconds" doc:"for how long commits have been waiting for their upload"`
	Encrypted bool      `json:"encrypted,omitempty"`
}

// Disk is the volume of the data directory, in bytes; -1: not known.
type Disk struct {
	Path  string `json:"path"`
	Total int64  `json:"total_bytes"`
	Free  int64  `json:"free_bytes"`
}

type healthOutput struct{ Body Health }

func registerHealth(api huma.API, o Options) {
	huma.Register(api, huma.Operation{OperationID: "health", Method: http.MethodGet, Path: "/v1/health",
		Summary: "Server health: alarms, listeners, consumer groups, backups and disk"},
		func(ctx context.Context, _ *struct{}) (*healthOutput, error) {
			v, err := o.viewer(ctx)
			if err != nil {
				return nil, failure(err)
			}
			return &healthOutput{o.Health(ctx, v)}, nil
		})
}
