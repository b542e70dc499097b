// This program migrates River's schema up, works jobs of several kinds, prints their states, and migrates down.
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

type task struct{ Name string }

func (task) Kind() string { return "task" }

func work(_ context.Context, job *river.Job[task]) error {
	if job.Args.Name == "hopeless" || job.Args.Name == "flaky" && job.Attempt == 1 {
		return errors.New("failed")
	}
	return nil
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func withoutVarying(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey || a.Key == "job_id" {
		return slog.Attr{}
	}
	return a
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	pool := must(pgxpool.New(ctx, ""))
	driver := riverpgxv5.New(pool)
	// River only logs the errors of its maintenance queries, so they are part of the output.
	logger := slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelError, ReplaceAttr: withoutVarying}))
	migrator := must(rivermigrate.New(driver, &rivermigrate.Config{Logger: logger}))
	fmt.Println("up", len(must(migrator.Migrate(ctx, rivermigrate.DirectionUp, nil)).Versions))

	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(work))
	periodic := river.NewPeriodicJob(river.PeriodicInterval(time.Hour),
		func() (river.JobArgs, *river.InsertOpts) { return task{"periodic"}, nil }, &river.PeriodicJobOpts{RunOnStart: true})
	client := must(river.NewClient(driver, &river.Config{Logger: logger, Workers: workers, PeriodicJobs: []*river.PeriodicJob{periodic},
		Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: 4}}}))
	check(client.Start(ctx))

	for range 2 {
		fmt.Println("duplicate", must(client.Insert(ctx, task{"unique"}, &river.InsertOpts{UniqueOpts: river.UniqueOpts{ByArgs: true}})).UniqueSkippedAsDuplicate)
	}
	must(client.InsertMany(ctx, []river.InsertManyParams{{Args: task{"flaky"}}, {Args: task{"hopeless"}, InsertOpts: &river.InsertOpts{MaxAttempts: 1}}}))
	must(client.InsertManyFast(ctx, []river.InsertManyParams{{Args: task{"copied"}, InsertOpts: &river.InsertOpts{Tags: []string{"bulk"}}}}))
	must(client.Insert(ctx, task{"scheduled"}, &river.InsertOpts{ScheduledAt: time.Now().Add(time.Second)}))
	later := &river.InsertOpts{ScheduledAt: time.Now().Add(time.Hour)}
	must(client.JobCancel(ctx, must(client.Insert(ctx, task{"cancelled"}, later)).Job.ID))
	must(client.JobRetry(ctx, must(client.Insert(ctx, task{"hastened"}, later)).Job.ID))
	must(client.JobDelete(ctx, must(client.Insert(ctx, task{"deleted"}, later)).Job.ID))
	tx := must(pool.Begin(ctx))
	must(client.InsertTx(ctx, tx, task{"rolled back"}, nil))
	check(tx.Rollback(ctx))
	check(client.QueuePause(ctx, river.QueueDefault, nil))
	check(client.QueueResume(ctx, river.QueueDefault, nil))

	for finished := 0; finished < 8; time.Sleep(200 * time.Millisecond) {
		check(pool.QueryRow(ctx, "SELECT count(finalized_at) FROM river_job").Scan(&finished))
	}
	check(client.Stop(ctx))
	var lines []string
	for _, job := range must(client.JobList(ctx, river.NewJobListParams())).Jobs {
		lines = append(lines, fmt.Sprintln(string(job.EncodedArgs), job.State, job.Attempt, len(job.Errors), job.Tags))
	}
	slices.Sort(lines)
	fmt.Print(strings.Join(lines, ""))
	fmt.Println("down", len(must(migrator.Migrate(ctx, rivermigrate.DirectionDown, &rivermigrate.MigrateOpts{TargetVersion: -1})).Versions))
}
