// Command pgcontainer runs PostgreSQL 15 in a container for a test. Its arguments are settings (wal_level=logical). It prints the superuser's
// connection string, and removes the container when its standard input ends.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/wait"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, settings []string) (err error) {
	command := []string{"postgres", "-c", "fsync=off"}
	for _, setting := range settings {
		command = append(command, "-c", setting)
	}
	password := rand.Text() // Docker publishes the port on every interface
	container, err := testcontainers.Run(ctx, "postgres:15",
		testcontainers.WithCmd(command...),
		testcontainers.WithExposedPorts("5432/tcp"),
		testcontainers.WithEnv(map[string]string{"POSTGRES_PASSWORD": password, "POSTGRES_INITDB_ARGS": "--locale=C.UTF-8 -E UTF8"}),
		// The image starts the server twice, the first time to initialise it.
		testcontainers.WithWaitStrategy(wait.ForLog("ready to accept connections").WithOccurrence(2), wait.ForListeningPort("5432/tcp")))
	defer func() { err = errors.Join(err, testcontainers.TerminateContainer(container)) }()
	if err != nil {
		return err
	}
	address, err := container.PortEndpoint(ctx, "5432/tcp", "")
	if err != nil {
		return err
	}
	fmt.Printf("postgres://postgres:%s@%s/postgres?sslmode=disable\n", password, address)
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}
