package settings

import (
	"context"
	"errors"
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/testenv"
)

var rewrite = flag.Bool("rewrite", false, "rewrite postgres.txt from PostgreSQL 15")

// TestPostgres holds postgres.txt against PostgreSQL 15. The size of shared memory is computed when a server starts.
func TestPostgres(t *testing.T) {
	ctx := context.Background()
	conn, err := pgx.Connect(ctx, testenv.Postgres(t))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	rows, err := conn.Query(ctx, `select (select string_agg(coalesce(translate(v, E'\t\n', '  '), '\N'), E'\t' order by i) from unnest(array[name, unit, category,
		context, vartype, min_val, max_val, enumvals::text, boot_val]) with ordinality x(v, i)) from pg_settings where name !~ '\.' order by name collate "C"`)
	if err != nil {
		t.Fatal(err)
	}
	got, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Join(got, "\n") + "\n"
	if *rewrite {
		if err := os.WriteFile("postgres.txt", []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	// A minor release may add settings, so only the newer side may have one that the other lacks.
	ours, theirs := linesByName(postgresText), linesByName(text)
	const number = "server_version_num"
	older, newer := ours, theirs
	if theirs[number] < ours[number] {
		older, newer = theirs, ours
	}
	if ours[number] == theirs[number] && len(ours) != len(theirs) {
		t.Errorf("postgres.txt has %d settings, and PostgreSQL has %d: run this test with -rewrite", len(ours), len(theirs))
	}
	for name, line := range older {
		if line != newer[name] && !strings.HasPrefix(name, "server_version") {
			t.Errorf("postgres.txt has %q, and PostgreSQL has %q", ours[name], theirs[name])
		}
	}
}

// linesByName returns the lines of postgres.txt by the name of their setting.
func linesByName(text string) map[string]string {
	lines := map[string]string{}
	for line := range strings.Lines(text) {
		name, _, _ := strings.Cut(line, "\t")
		lines[name] = line
	}
	return lines
}

// TestParse holds values against what PostgreSQL 15 shows, and its errors.
func TestParse(t *testing.T) {
	for _, c := range []struct{ name, value, want string }{
		{"work_mem", "1.5MB", "1536kB"}, {"work_mem", "1000000", "1000000kB"}, {"work_mem", "2GB", "2GB"}, {"work_mem", " 64 MB ", "64MB"},
		{"statement_timeout", "1h", "1h"}, {"statement_timeout", "1.5s", "1500ms"}, {"statement_timeout", "0", "0"},
		{"geqo_threshold", "3.7", "4"}, {"geqo_threshold", "0x10", "16"}, {"seq_page_cost", "1.50", "1.5"}, {"synchronous_commit", "1", "on"},
		{"enable_seqscan", "t", "on"}, {"enable_seqscan", "of", "off"}, {"client_min_messages", "debug", "debug2"}, {"vacuum_cost_delay", "2", "2ms"},
		{"timezone", "0", "<+00>-00"}, {"timezone", "-3", "<-03>+03"}, {"timezone", "5.5", "<+05:30>-05:30"}, {"timezone", "america/new_york", "America/New_York"},
		{"timezone", "ADT4", "ADT4"}, {"datestyle", "iso, dmy", "ISO, DMY"}, {"intervalstyle", "iso_8601", "iso_8601"}, {"effective_cache_size", "524288", "4GB"},
		{"temp_file_limit", "-1", "-1"}, {"default_with_oids", "false", "off"},

		{"work_mem", "abc", `22023 invalid value for parameter "work_mem": "abc"`},
		{"work_mem", "10 XB", `22023 invalid value for parameter "work_mem": "10 XB" Valid units for this parameter are "B", "kB", "MB", "GB", and "TB".`},
		{"work_mem", "10kB", `22023 10 kB is outside the valid range for parameter "work_mem" (64 .. 2147483647)`},
		{"enable_seqscan", "o", `22023 parameter "enable_seqscan" requires a Boolean value`},
		{"plan_cache_mode", "x", `22023 invalid value for parameter "plan_cache_mode": "x" Available values: auto, force_generic_plan, force_custom_plan.`},
		{"statement_timeout", "1 fortnight", `22023 invalid value for parameter "statement_timeout": "1 fortnight" Valid units for this parameter are "us", "ms", "s", "min", "h", and "d".`},
		{"port", "3", `55P02 parameter "port" cannot be changed without restarting the server`},
		{"fsync", "off", `55P02 parameter "fsync" cannot be changed now`},
		{"log_connections", "on", `55P02 parameter "log_connections" cannot be set after connection start`},
		{"server_version", "1", `55P02 parameter "server_version" cannot be changed`},
		{"nosuch", "1", `42704 unrecognized configuration parameter "nosuch"`}, {"a b", "1", `42704 unrecognized configuration parameter "a b"`},
		{"timezone", "foo", `22023 invalid value for parameter "TimeZone": "foo"`}, {"datestyle", "foo", `22023 invalid value for parameter "DateStyle": "foo"`},
	} {
		s := New()
		err := s.Set(c.name, c.value, false)
		got, _ := s.Get(c.name)
		if err != nil {
			var e *errs.Error
			errors.As(err, &e)
			got = strings.TrimSpace(string(e.State) + " " + e.Message + " " + e.Hint)
		}
		if got != c.want {
			t.Errorf("SET %s = '%s' gives\n%s, want\n%s", c.name, c.value, got, c.want)
		}
	}
}

func TestValuesThatWouldChangeResultsAreRefused(t *testing.T) {
	for _, c := range []struct{ name, refused, accepted string }{
		{"client_encoding", "latin1", "unicode"}, {"DateStyle", "SQL, DMY", "ISO, DMY"}, {"DateStyle", "German", "ISO"},
		{"lc_numeric", "de_DE.UTF-8", "en_US.UTF-8"}, {"lc_time", "fr_FR", "POSIX"}, {"lc_monetary", "en_US.UTF-8", "C.UTF-8"},
		{"timezone_abbreviations", "India", "default"}, {"transform_null_equals", "true", "0"}, {"array_nulls", "off", "yes"},
		{"standard_conforming_strings", "off", "on"}, {"exit_on_error", "on", "off"},
	} {
		s := New()
		for _, err := range []error{s.Start(c.name, c.refused), s.Set(c.name, c.refused, false)} {
			if e, ok := errors.AsType[*errs.Error](err); !ok || e.State != "0A000" {
				t.Errorf("%s = %s: %v", c.name, c.refused, err)
			}
		}
		if err := errors.Join(s.Start(c.name, Lookup(c.name).Default), s.Set(c.name, c.accepted, false)); err != nil {
			t.Error(err)
		}
	}
}

// TestTransactions holds what PostgreSQL keeps of SET and SET LOCAL at each end.
func TestTransactions(t *testing.T) {
	s := New()
	if err := s.Start("application_name", "start"); err != nil {
		t.Fatal(err)
	}
	show := func(want string) {
		t.Helper()
		if got, _ := s.Get("application_name"); got != want {
			t.Errorf("application_name is %q, want %q", got, want)
		}
	}
	set := func(value string, local bool) {
		t.Helper()
		if err := s.Set("application_name", value, local); err != nil {
			t.Fatal(err)
		}
	}
	s.Begin()
	set("a", false)
	set("b", true)
	show("b")
	s.Savepoint("p")
	set("c", false)
	s.RollbackTo("p")
	show("b")
	s.End(true)
	show("a")
	s.Begin()
	set("d", true)
	set("e", false)
	s.End(false)
	show("a")
	set("local outside", true)
	show("a")
	s.Begin()
	s.ResetAll()
	show("start")
	s.End(false)
	show("a")
	if err := s.Default("application_name", false); err != nil {
		t.Fatal(err)
	}
	show("start")
}

func TestReports(t *testing.T) {
	s := New()
	if n := len(s.Reports()); n != len(reported) {
		t.Errorf("%d settings are reported at first, want %d", n, len(reported))
	}
	s.Begin()
	if err := s.Set("TimeZone", "Europe/Paris", true); err != nil {
		t.Fatal(err)
	}
	if r := s.Reports(); len(r) != 1 || r[0] != (Setting{"TimeZone", "Europe/Paris"}) {
		t.Errorf("reported is %v", r)
	}
	s.End(true)
	if r := s.Reports(); len(r) != 1 || r[0].Value != "UTC" {
		t.Errorf("reported after the transaction is %v", r)
	}
}

// A setting with a check of its own has an effect, so it needs a description.
func TestDescriptions(t *testing.T) {
	for name, text := range descriptions {
		if p := Lookup(name); p == nil || p.Short != text {
			t.Errorf("%s is described, but is none of PostgreSQL's settings", name)
		}
	}
	for name := range checks {
		if p := Lookup(name); !p.Unlisted && p.Short == noEffect {
			t.Errorf("%s has no description", name)
		}
	}
}
