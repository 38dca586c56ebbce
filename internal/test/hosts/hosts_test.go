package hosts

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func newHosts(t *testing.T, ips ...string) (*Network, []*Host) {
	n, err := NewNetwork()
	if err != nil {
		t.Skipf("needs root, and apt-get install iproute2 nftables: %v", err)
	}
	t.Cleanup(n.Close)
	for _, ip := range ips {
		if _, err := n.Add("host", ip); err != nil {
			t.Fatal(err)
		}
	}
	return n, n.Hosts
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestDiskForgetsWhatWasNotSynced checks that exactly the synced data survive a power cut.
func TestDiskForgetsWhatWasNotSynced(t *testing.T) {
	_, hosts := newHosts(t, "10.0.0.1")
	dir := t.TempDir()
	d, err := hosts[0].NewDisk(filepath.Join(t.TempDir(), "disk"), dir, 32<<20)
	if err != nil {
		t.Skipf("needs root, loop devices, and apt-get install e2fsprogs: %v", err)
	}
	synced, written := filepath.Join(dir, "synced"), filepath.Join(dir, "written")
	must(t, hosts[0].Do(func() error {
		f, err := os.Create(synced)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = f.WriteString("here")
		return errors.Join(err, f.Sync(), os.WriteFile(written, []byte("gone"), 0o600))
	}))
	must(t, d.Cut())
	must(t, hosts[0].Do(func() error {
		if os.WriteFile(filepath.Join(dir, "late"), nil, 0o600) == nil {
			return errors.New("a disk without power is written to")
		}
		return nil
	}))
	must(t, d.Restore())
	must(t, hosts[0].Do(func() error {
		if b, err := os.ReadFile(synced); string(b) != "here" {
			t.Errorf("what was synced: %q, %v", b, err)
		}
		if _, err := os.Stat(written); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("what was not synced: %v", err)
		}
		return nil
	}))
}

func TestSlowSyncs(t *testing.T) {
	_, hosts := newHosts(t, "10.0.0.1")
	syncs, err := hosts[0].Syncs()
	if err != nil {
		t.Skipf("needs root, and a kernel that lets the test delay syncs: %v", err)
	}
	file := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, nil, 0o600))
	for _, delay := range []time.Duration{0, 200 * time.Millisecond} {
		syncs.Slow(delay)
		began := time.Now()
		cmd := exec.Command("sync", file)
		must(t, hosts[0].Start(cmd))
		must(t, cmd.Wait())
		if took := time.Since(began); took < delay {
			t.Errorf("a sync took %v, not %v", took, delay)
		}
	}
}

// TestSlowLine checks that connections survive while a host gets a slow line and a fast one again, and that data take
// the time that the line needs.
func TestSlowLine(t *testing.T) {
	n, hosts := newHosts(t, "10.0.0.1", "10.0.0.2")
	var ln net.Listener
	must(t, hosts[1].Do(func() (err error) {
		ln, err = net.Listen("tcp", "10.0.0.2:1000")
		return err
	}))
	defer ln.Close()
	go func() { // ends with the connection
		c, err := ln.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		b := make([]byte, 1<<10)
		for n := 0; err == nil; _, err = c.Write(b[:n]) {
			n, err = c.Read(b)
			if err != nil {
				return
			}
		}
	}()
	c, err := hosts[0].Dial(t.Context(), "tcp", "10.0.0.2:1000")
	must(t, err)
	defer c.Close()
	const far = 50 * time.Millisecond
	for _, lines := range [][]Line{
		{{}, {}}, {{}, {Delay: far}}, {{Delay: far, Rate: 1 << 20}, {Delay: far}}, {{}, {Delay: far}}, {{}, {}},
	} {
		least := 2 * (lines[0].Delay + lines[1].Delay)
		for i, l := range lines {
			if err := n.Slow(hosts[i], l); err != nil {
				if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EPERM) {
					t.Skipf("needs root, and a kernel that lets the test slow down links: %v", err)
				}
				t.Fatal(err)
			}
		}
		began := time.Now()
		_, err := c.Write([]byte("hello"))
		must(t, err)
		_, err = c.Read(make([]byte, 5))
		must(t, err)
		took := time.Since(began)
		t.Logf("%v: %v", lines, took)
		if took < least {
			t.Errorf("over %v an answer took %v", lines, took)
		}
	}
}
