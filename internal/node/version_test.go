package node

import (
	"archive/zip"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/logging"
)

// oldNode returns the address of a node that greets with version 2 of the protocol between nodes.
func oldNode(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() { // ends with l
		hail := "WARREN/N\x00\x02\x00\x02\x04" + strings.Repeat("n", 32)
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			io.ReadFull(conn, make([]byte, len(hail)))
			io.WriteString(conn, hail)
			conn.Close()
		}
	}()
	return l.Addr().String()
}

// filesIn returns the contents of the files below dir, except the lock.
func filesIn(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	must(t, filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || d.Name() == "lock" {
			return err
		}
		data, err := os.ReadFile(name)
		files[name] = string(data)
		return err
	}))
	return files
}

// A node that meets another version refuses to start, and leaves its data folder as it was.
func TestOtherVersionConvertsNothing(t *testing.T) {
	for want, prepare := range map[string]func(*config.Config){
		"the other node version 2": func(cfg *config.Config) { cfg.Cluster.Seeds = []string{oldNode(t)} },
		"used by a later version": func(cfg *config.Config) {
			must(t, os.WriteFile(filepath.Join(cfg.DataDir, versionMark+"999"), nil, 0o600))
		},
	} {
		old, err := zip.OpenReader("testdata/member.zip")
		must(t, err)
		cfg := local(t.TempDir())
		cfg.Cluster = config.Cluster{Secret: "a secret of the tests alone", Listen: "127.0.0.1:0",
			Role: config.DiskNode, Size: 1}
		must(t, os.CopyFS(cfg.DataDir, old), old.Close())
		prepare(cfg)
		before := filesIn(t, cfg.DataDir)
		n, err := Start(t.Context(), cfg, logging.New())
		if err == nil {
			n.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the start ends with %v, want %q", err, want)
		}
		if !maps.Equal(before, filesIn(t, cfg.DataDir)) {
			t.Errorf("%s: the data folder has changed", want)
		}
	}
}

// A node that is refused for its version is still a member, so a reset must not take the refusal for its removal.
func TestOtherVersionIsNoRemoval(t *testing.T) {
	err := cluster.CheckVersions(t.Context(), cluster.Keys{}, "127.0.0.1:0", []string{oldNode(t)}, 0)
	if !incompatible(err) {
		t.Errorf("%v counts as a removal", err)
	}
}
