package node

import (
	"archive/zip"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
)

// oldNode returns the address of a node that has version 2 of the protocol between nodes.
func oldNode(t *testing.T) string {
	l, err := bubble.Machine(t).Network.Listen(net.ListenConfig{}, "127.0.0.1:0")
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

// filesIn returns the checksums of the files below dir, except the lock. Some files have tens of megabytes. With the
// race detector, a copy of such a file in memory stalls the nodes of all parallel tests.
func filesIn(t *testing.T, dir string) map[string]uint32 {
	files := map[string]uint32{}
	must(t, filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || d.Name() == "lock" {
			return err
		}
		file, err := os.Open(name)
		if err != nil {
			return err
		}
		defer file.Close()
		sum := crc32.NewIEEE()
		_, err = io.Copy(sum, file)
		files[name] = sum.Sum32()
		return err
	}))
	return files
}

// removeMarks makes a data folder look like that of a build from before the marks.
func removeMarks(t *testing.T, dir string) {
	marks, err := filepath.Glob(filepath.Join(dir, versionMark+"*"))
	must(t, err)
	for _, file := range marks {
		must(t, os.Remove(file))
	}
}

// A reset node may join a cluster of an earlier version, and go back there. Data that is set aside keeps its mark.
func TestResetRemovesMark(t *testing.T) { bubble.Run(t, testResetRemovesMark) }

func testResetRemovesMark(t *testing.T) {
	long.SkipIfShort(t)
	for _, withMessages := range []bool{false, true} {
		cfg := local(t.TempDir())
		n, _ := begin(t, cfg)
		if withMessages {
			deposit(t, n, "q", nil, "m")
		}
		must(t, n.StopApp(), folder.MarkVersion(machine.OS.Disk, cfg.DataDir, 999), n.Reset(t.Context(), true))
		if got, err := folder.ReadableVersion(machine.OS.Disk, cfg.DataDir); got != versions.First {
			t.Errorf("after a reset the folder has version %d: %v", got, err)
		}
		if former := n.QuarantinedFolders(); withMessages &&
			!folder.Exists(machine.OS.Disk, former[0], versionMark+"999") {
			t.Error("the former data has no mark")
		}
	}
}

// A node that meets another version refuses to start, and leaves its data folder as it was.
func TestOtherVersionConvertsNothing(t *testing.T) { bubble.Run(t, testOtherVersionConvertsNothing) }

func testOtherVersionConvertsNothing(t *testing.T) {
	long.SkipIfShort(t)
	for want, prepare := range map[string]func(*config.Config){
		"the other node version 2": func(cfg *config.Config) { cfg.Cluster.Seeds = []string{oldNode(t)} },
		"used by a later version": func(cfg *config.Config) {
			must(t, os.WriteFile(filepath.Join(cfg.DataDir, versionMark+"999"), nil, 0o600))
		},
	} {
		cfg := local(t.TempDir())
		cfg.Cluster = config.Cluster{Secret: "a secret of the tests alone", Listen: "127.0.0.1:0",
			Role: config.DiskNode, Size: 1} // without TLS, as oldNode speaks
		_, stop := begin(t, cfg)
		stop()
		removeMarks(t, cfg.DataDir)
		prepare(cfg)
		before := filesIn(t, cfg.DataDir)
		n, err := Start(t.Context(), bubble.Machine(t), cfg, logging.New())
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
	err := cluster.CheckVersions(t.Context(), machine.OS.Network, cluster.Keys{}, "127.0.0.1:0", []string{oldNode(t)},
		0)
	if !member.Incompatible(err) {
		t.Errorf("%v counts as a removal", err)
	}
}

// A data folder in a format that is no longer read is refused with the name of the build that converts it, and stays as
// it was.
//
// The folders in testdata are of early builds: a killed single node with a record for each definition, a cluster of one
// with its log in bbolt, and a single node with a message log for each priority of a queue.
func TestObsoleteFolderIsRefused(t *testing.T) { bubble.Run(t, testObsoleteFolderIsRefused) }

func testObsoleteFolderIsRefused(t *testing.T) {
	long.SkipIfShort(t)
	for _, folder := range []string{"single", "member", "priorities"} {
		old, err := zip.OpenReader("testdata/" + folder + ".zip")
		must(t, err)
		cfg := local(t.TempDir())
		must(t, os.CopyFS(cfg.DataDir, old), old.Close())
		before := filesIn(t, cfg.DataDir)
		for _, member := range []config.Cluster{{}, {
			Secret: "a secret of the tests alone", Listen: "127.0.0.1:0", Role: config.DiskNode, Size: 1,
		}} {
			cfg.Cluster = member
			n, err := Start(t.Context(), bubble.Machine(t), cfg, logging.New())
			if err == nil {
				n.Close()
			}
			if err == nil || !strings.Contains(err.Error(), "start the Warren of commit b6d9b95d") {
				t.Errorf("%s: the start ends with %v", folder, err)
			}
		}
		if !maps.Equal(before, filesIn(t, cfg.DataDir)) {
			t.Errorf("%s: the data folder has changed", folder)
		}
	}
}

// If the store of definitions cannot be copied, as on a nearly full disk, an obsolete folder still gets no mark, which
// would make the converting build refuse it. An unmarked folder of the current format still starts.
func TestFormatCheckWithoutCopy(t *testing.T) { bubble.Run(t, testFormatCheckWithoutCopy) }

func testFormatCheckWithoutCopy(t *testing.T) {
	long.SkipIfShort(t)
	preventCopy := func(dir string) { must(t, syscall.Mkfifo(filepath.Join(dir, consensus.Folder, "pipe"), 0o600)) }

	old, err := zip.OpenReader("testdata/priorities.zip")
	must(t, err)
	cfg := local(t.TempDir())
	must(t, os.CopyFS(cfg.DataDir, old), old.Close())
	preventCopy(cfg.DataDir)
	before := filesIn(t, cfg.DataDir)
	for range 2 {
		n, err := Start(t.Context(), bubble.Machine(t), cfg, logging.New())
		if err == nil {
			n.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "start the Warren of commit b6d9b95d") {
			t.Errorf("the start ends with %v", err)
		}
	}
	after := filesIn(t, cfg.DataDir)
	ofStore := func(name string, _ uint32) bool { return filepath.Base(filepath.Dir(name)) == consensus.Folder }
	maps.DeleteFunc(before, ofStore) // Badger rewrites the files of a store that it opens
	maps.DeleteFunc(after, ofStore)
	if !maps.Equal(before, after) {
		t.Errorf("the data folder has changed: %v", slices.Sorted(maps.Keys(after)))
	}

	cfg = local(t.TempDir())
	_, stop := begin(t, cfg)
	stop()
	removeMarks(t, cfg.DataDir)
	preventCopy(cfg.DataDir)
	_, stop = begin(t, cfg)
	stop()
}

const versionMark = "version-"
