package program

import (
	"errors"
	"slices"
	"testing"
)

func TestReleases(t *testing.T) {
	if _, err := Releases(); err != nil {
		t.Error(err)
	}
	const head = "# Changes\n\n## Unreleased\n\n- More.\n\n## 0.1.0 (2026-12-31, commit 0123456789ab)\n\n"
	got, err := parseReleases(head + "Cluster version 11. The first.\n\n### Messages\n")
	if want := []Release{{"0.1.0", "0123456789ab", 11}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the releases are %v, %v; want %v", got, err, want)
	}
	if _, err := parseReleases(head + "- No cluster version.\n"); err == nil {
		t.Error("a malformed section counts as no release")
	}
	if _, err := (Release{Commit: "000000000000"}).Build(); !errors.Is(err, ErrNoCommit) {
		t.Errorf("without the commit: %v", err)
	}
}
