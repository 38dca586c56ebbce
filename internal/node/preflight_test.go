package node

import (
	"archive/zip"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/test/long"
)

// expectPreflight requires that Preflight's findings or its error contain want, and that the folder stays as it is.
func expectPreflight(t *testing.T, cfg config.Config, starts bool, want string) {
	t.Helper()
	modified := func() int64 { // shows files that were created and removed again
		info, err := os.Stat(cfg.DataDir)
		must(t, err)
		return info.ModTime().UnixNano()
	}
	files, at := filesIn(t, cfg.DataDir), modified()
	findings, err := Preflight(t.Context(), &cfg)
	if err != nil {
		findings = append(findings, err.Error())
	}
	if got := strings.Join(findings, "\n"); (err == nil) != starts || !strings.Contains(got, want) {
		t.Errorf("the result is %v, want %v and %q:\n%s", err == nil, starts, want, got)
	}
	if !maps.Equal(files, filesIn(t, cfg.DataDir)) || at != modified() {
		t.Errorf("%s: the data folder has changed", want)
	}
}

func TestPreflightOfMember(t *testing.T) {
	t.Parallel()
	nodes := two(t)
	cfg, peer := *nodes[0].Settings(), nodes[1].Settings().Cluster.Listen
	findings, err := Preflight(t.Context(), &cfg)
	if err != nil || strings.Count(strings.Join(findings, "\n"), "accepts this program") != 2 {
		t.Errorf("beside the running node: %q, %v", findings, err)
	}
	must(t, nodes[0].StopApp()) // the process keeps its lock, and writes no more
	cfg.Cluster.Seeds = nil     // the folder knows the other node
	expectPreflight(t, cfg, true, peer+" accepts this program")
	cfg.Cluster.Secret = "another secret of the tests"
	expectPreflight(t, cfg, false, "the join secrets of the two nodes differ")
	cfg.Cluster.TLS, cfg.Cluster.Seeds = config.ClusterPlain, []string{oldNode(t)}
	expectPreflight(t, cfg, false, "the other node version 2")
	cfg.Cluster.Secret = ""
	expectPreflight(t, cfg, false, "this node belongs to a cluster")
}

func TestPreflightOfFolder(t *testing.T) {
	long.SkipIfShort(t)
	t.Parallel()
	cfg := local(filepath.Join(t.TempDir(), "new"))
	_, err := Preflight(t.Context(), cfg)
	if _, missing := os.Stat(cfg.DataDir); err != nil || !errors.Is(missing, os.ErrNotExist) {
		t.Errorf("without a folder: %v, %v", err, missing)
	}
	_, stop := begin(t, cfg)
	stop()
	expectPreflight(t, *cfg, true, "has cluster version")
	importing := *cfg
	importing.Definitions.Path = "preflight.go"
	expectPreflight(t, importing, false, "not JSON")
	removeMarks(t, cfg.DataDir)
	expectPreflight(t, *cfg, true, "from before the first release")
	must(t, folder.MarkVersion(machine.OS.Disk, cfg.DataDir, 999))
	expectPreflight(t, *cfg, false, "it has cluster version 999")

	old, err := zip.OpenReader("testdata/priorities.zip")
	must(t, err)
	cfg = local(t.TempDir())
	must(t, os.CopyFS(cfg.DataDir, old), old.Close())
	expectPreflight(t, *cfg, false, "start the Warren of commit b6d9b95d")
}
