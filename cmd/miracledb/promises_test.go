package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// checkKept fails for each line of a file in testdata/promises that is not among names. A release adds lines, and none is removed.
func checkKept(t *testing.T, file string, names []string) {
	text, err := os.ReadFile("testdata/promises/" + file)
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	for entry := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
		if _, kept := slices.BinarySearch(names, entry); !kept {
			t.Errorf("%s: %s is gone", file, entry)
		}
	}
}

// A stored definition may call any function of a release. A function is listed with the OIDs of its argument types, or by name alone.
func TestReleasedFunctionsExist(t *testing.T) {
	names := nodetest.Text(t, nodetest.Start(t).Connect(t), "SELECT unnest(ARRAY[proname::text, proname || '(' || proargtypes::text || ')']) FROM pg_proc")
	checkKept(t, "functions.txt", strings.Split(names, "\n"))
}

// During a rolling upgrade, members of two releases send each other these codes.
func TestReleasedErrorCodesExist(t *testing.T) { checkKept(t, "errors.txt", peers.ErrorCodes()) }
