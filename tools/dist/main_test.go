package main

import (
	"bytes"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/release"
)

var created = time.Date(2027, 1, 15, 8, 0, 0, 0, time.UTC)

func TestMain(m *testing.M) {
	long.ExitIfShort()
	if err := os.Chdir("../.."); err != nil {
		log.Fatal(err)
	}
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testDistribution has the programs in one folder for all platforms.
func testDistribution(version, programs string) distribution {
	return distribution{
		version: version, created: created, programs: func(release.Platform) (string, error) { return programs, nil },
	}
}

func TestPackageVersion(t *testing.T) {
	oldestFirst := []struct{ describe, want string }{
		{"ea7955c6a1b2", "0.0.0~20270115080000.ea7955c6a1b2"},
		{"ea7955c6a1b2-dirty", "0.0.0~20270115080000.ea7955c6a1b2+dirty"},
		{"v0.1.0-rc.1", "0.1.0~rc.1"},
		{"v0.1.0-rc.1-2-g0123456789ab", "0.1.0~rc.1+2.g0123456789ab"},
		{"v0.1.0", "0.1.0"},
		{"v0.1.0-9-gf123456789ab", "0.1.0+9.gf123456789ab"},
		{"v0.1.0-10-g0123456789ab-dirty", "0.1.0+10.g0123456789ab+dirty"},
		{"v0.1.1", "0.1.1"},
	}
	for i, test := range oldestFirst {
		if got := packageVersion(test.describe, created); got != test.want {
			t.Errorf("%s has the version %s, want %s", test.describe, got, test.want)
		}
		if i == 0 {
			continue
		}
		older := oldestFirst[i-1].want
		for _, compare := range []*exec.Cmd{
			exec.Command("dpkg", "--compare-versions", older, "lt", test.want),
			exec.Command("rpm", "--eval", `%{lua: assert(rpm.vercmp("`+older+`", "`+test.want+`") < 0)}`),
		} {
			if compare.Err == nil && compare.Run() != nil { // Err is set if the program is not installed
				t.Errorf("%s does not sort %s before %s", compare.Args[0], older, test.want)
			}
		}
	}
}

func TestUnknownPlatform(t *testing.T) {
	_, err := parsePlatforms("linux/arm64 windows/amd64")
	if err == nil || !strings.Contains(err.Error(), "no build for windows/amd64: choose from [linux/amd64") {
		t.Errorf("the error is %v", err)
	}
}

// TestArtifacts checks the names, the checksums and the reproducibility of a release. Scripts stand in for the
// programs, because each platform takes minutes to compile.
func TestArtifacts(t *testing.T) {
	t.Parallel()
	programs := t.TempDir()
	for _, name := range release.Programs {
		must(t, os.WriteFile(filepath.Join(programs, name), []byte("#!/bin/sh\necho $2\n"), 0o755))
	}
	d := testDistribution("1.2.3", programs)
	chosen, err := parsePlatforms("linux/arm64 darwin/amd64")
	must(t, err)
	first, second := t.TempDir(), t.TempDir()
	names, err := d.write(first, chosen)
	must(t, err)
	want := []string{
		"warren-1.2.3-linux-arm64.tar.gz", "warren_1.2.3-1_arm64.deb", "warren-1.2.3-1.aarch64.rpm",
		"warren-1.2.3-darwin-amd64.tar.gz", "SHA256SUMS",
	}
	if !slices.Equal(names, want) {
		t.Errorf("the files are %v, want %v", names, want)
	}

	// The formats have times in seconds. Both builds may fall into one second, so TestPackages checks the dates too.
	_, err = d.write(second, chosen[:1])
	must(t, err)
	for _, name := range names[:3] {
		a, err := os.ReadFile(filepath.Join(first, name))
		must(t, err)
		b, err := os.ReadFile(filepath.Join(second, name))
		must(t, err)
		if !bytes.Equal(a, b) {
			t.Errorf("two builds of %s differ", name)
		}
	}

	check := exec.Command("shasum", "-a", "256", "--check", checksumFile)
	if check.Err != nil {
		t.Skip("needs shasum: apt-get install perl")
	}
	check.Dir = first
	if out, err := check.CombinedOutput(); err != nil || bytes.Count(out, []byte(": OK")) != len(names)-1 {
		t.Errorf("%v: %s", err, out)
	}
}

func TestLinkSourceOnline(t *testing.T) {
	const kept = "[a](../mqtt/README.md#start) [b](#x) [c](https://go.dev) [d](../../CHANGELOG.md) "
	got := string(linkSourceOnline("docs/guides/page.md", []byte(kept+"[e](../../examples/mirror/README.md#y)")))
	if want := kept + "[e](" + release.Homepage + "/blob/main/examples/mirror/README.md#y)"; got != want {
		t.Errorf("the page is %q, want %q", got, want)
	}
}

func TestDefinitionList(t *testing.T) {
	const (
		table = "| key | default | reload | |\n|---|---|---|---|\n" +
			"| `a` | `1` | yes | First. |\n| `b` |  |  | x \\| y |\n"
		want = "`a`\n: First. (default: `1`; reload: yes)\n\n`b`\n: x | y\n\n"
	)
	if got := definitionList(table); got != want {
		t.Errorf("the list is %q, want %q", got, want)
	}
}
