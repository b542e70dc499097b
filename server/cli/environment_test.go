package cli

import (
	"slices"
	"testing"
)

func TestUnknownVariables(t *testing.T) {
	got := unknownVariables([]string{"PATH=/bin", "MIRACLEDB_MEMORRY=1GB", "MIRACLEDB_MEMORY=1GB", "MIRACLEDB_TLS_CRT=a=b", "MIRACLEDB_TLS_CERT=a",
		"MIRACLEDB_TLS_CA=a", "MIRACLEDB_PASSWORD=a", "MIRACLEDB_SERVICE_HOST=a", "MIRACLEDB_PORT_5432_TCP=a"})
	if want := []string{"MIRACLEDB_MEMORRY", "MIRACLEDB_TLS_CRT"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
