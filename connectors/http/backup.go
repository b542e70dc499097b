package http

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"reflect"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// progressEvery is how often a backup tells how far it is.
const progressEvery = 200 * time.Millisecond

type backupInput struct {
	Body struct {
		Repo string `json:"repo" doc:"the repository's address on the server" example:"file:///var/backups/miracledb" minLength:"1"`
		Full bool   `json:"full,omitempty" doc:"read the whole log again and rewrite every block"`
		Key  []byte `json:"key,omitempty" doc:"the 32 bytes that open an encrypted repository, or encrypt a new one"`
		Set  string `json:"set,omitempty" doc:"a new name, sent to one replica of each shard at the same time, so that their backups share a restore point" maxLength:"64"`
	}
}

// BackupEvent is one line of the answer to POST /v1/backups. The last one has Backup or Error.
type BackupEvent struct {
	// BytesDone and BytesTotal count the snapshot, which comes first.
	BytesDone  int64 `json:"bytes_done,omitempty"`
	BytesTotal int64 `json:"bytes_total,omitempty"`
	// Done and Total count appends.
	Done   int64           `json:"done,omitempty"`
	Total  int64           `json:"total,omitempty"`
	Backup *backup.Summary `json:"backup,omitempty"`
	Error  string          `json:"error,omitempty"`
	Hint   string          `json:"hint,omitempty"`
}

func registerBackup(api huma.API, o Options) {
	schema := api.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[BackupEvent](), true, "BackupEvent")
	huma.Register(api, huma.Operation{OperationID: "backup", Method: http.MethodPost, Path: "/v1/backups", Summary: "Create a backup",
		Description: "Returns JSON lines: progress, and then the backup or an error. Without the last line, the outcome is unknown.",
		Responses: map[string]*huma.Response{"200": {Description: "progress and outcome", Content: map[string]*huma.MediaType{
			"application/x-ndjson": {Schema: schema}}}}},
		func(ctx context.Context, in *backupInput) (*huma.StreamResponse, error) {
			if err := o.mayBackUp(ctx); err != nil {
				return nil, err
			}
			store, err := backup.Open(in.Body.Repo)
			if err != nil {
				return nil, failure(err)
			}
			return &huma.StreamResponse{Body: func(h huma.Context) {
				h.SetHeader("Content-Type", "application/x-ndjson")
				s := backupStream{out: h}
				m, err := o.Backup(h.Context(), in.Body.Repo, backup.CreateOptions{Store: store, Key: in.Body.Key, Full: in.Body.Full, Set: in.Body.Set,
					Progress:     func(done, total int64) { s.progress(BackupEvent{Done: done, Total: total}) },
					FileProgress: func(done, total int64) { s.progress(BackupEvent{BytesDone: done, BytesTotal: total}) }})
				s.end(m, err)
			}}, nil
		})
	registerHolds(api, o)
	registerBranch(api, o)
}

// mayBackUp checks the caller: a backup has everybody's rows.
func (o *Options) mayBackUp(ctx context.Context) error {
	if o.May != nil {
		if err := o.May(caller(ctx), access.ClusterAction, ""); err != nil {
			return failure(err)
		}
	}
	return nil
}

// Hold is what the log keeps for the next backup into a repository.
type Hold struct {
	Repo  string    `json:"repo"`
	After string    `json:"after" doc:"the position at which the repository's last backup ends"`
	Since time.Time `json:"since,omitzero" doc:"when the first append after it was committed"`
	Bytes int64     `json:"bytes" doc:"the size of expired records and dropped topics that stay on disk for it"`
}

// HoldsOf lists the holds of a log. A Kafka cluster has none.
func HoldsOf(l any) []Hold {
	holds := []Hold{}
	if holder, ok := l.(log.Holder); ok {
		for _, h := range holder.Holds() {
			holds = append(holds, Hold{h.Repo, h.After.String(), h.Since, h.Bytes})
		}
	}
	return holds
}

func registerHolds(api huma.API, o Options) {
	type holds struct{ Body []Hold }
	huma.Register(api, huma.Operation{OperationID: "list-backup-holds", Method: http.MethodGet, Path: "/v1/backups/holds", Summary: "List what the log keeps for backups"},
		func(ctx context.Context, _ *struct{}) (*holds, error) {
			if err := o.mayBackUp(ctx); err != nil {
				return nil, err
			}
			return &holds{HoldsOf(o.Log)}, nil
		})
	type repo struct {
		Repo string `query:"repo" doc:"the repository's address on the server"`
	}
	huma.Register(api, huma.Operation{OperationID: "release-backup-hold", Method: http.MethodDelete, Path: "/v1/backups/holds", Summary: "Release what the log keeps for a repository"},
		func(ctx context.Context, in *repo) (*struct{}, error) {
			if err := o.mayBackUp(ctx); err != nil {
				return nil, err
			}
			holder, ok := o.Log.(log.Holder)
			if !ok {
				return nil, failure(errs.New(errs.NotFound, "a Kafka cluster holds nothing for backups"))
			}
			store, err := backup.Open(in.Repo)
			if err == nil {
				err = holder.Release(ctx, store.URL())
			}
			if err != nil {
				return nil, failure(err)
			}
			return nil, nil
		})
}

// backupStream writes events to a client. One that is gone is noticed by its context.
type backupStream struct {
	out  huma.Context
	last time.Time
}

func (s *backupStream) progress(e BackupEvent) {
	if time.Since(s.last) < progressEvery {
		return
	}
	s.last = time.Now()
	s.write(e)
}

func (s *backupStream) end(m *backup.Manifest, err error) {
	if err == nil {
		s.write(BackupEvent{Backup: &m.Summary})
		return
	}
	if errors.Is(err, context.Canceled) { // or the client has gone, and reads nothing
		err = errs.New(errs.Unavailable, "the backup was interrupted: the server is stopping, or its role in the cluster has changed").WithHint("Run the backup again.")
	}
	out := BackupEvent{Error: err.Error()}
	var e *errs.Error
	if errors.As(err, &e) {
		out.Hint = e.Hint
	}
	s.write(out)
}

func (s *backupStream) write(e BackupEvent) {
	b, err := json.Marshal(e)
	if err != nil {
		return
	}
	w := s.out.BodyWriter()
	_, _ = w.Write(append(b, '\n'))
	if f, ok := w.(http.Flusher); ok {
		f.Flush()
	}
}
