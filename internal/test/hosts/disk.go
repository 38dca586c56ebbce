package hosts

import (
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// A Disk is an ext4 file system whose power can be cut, which loses all data that were not synced. It is visible on its
// host only.
type Disk struct {
	host *Host
	// Path of a file on a loop device, which is freed when the disk is unmounted or the host has ended.
	image string
	dir   string
}

// NewDisk mounts a new disk of the given size in bytes on dir. It creates the image file, which only occupies the space
// for written data. The error names a feature that this machine lacks.
func (h *Host) NewDisk(image, dir string, size int64) (*Disk, error) {
	f, err := os.Create(image)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		return nil, err
	}
	d := &Disk{host: h, image: image, dir: dir}
	if err := h.run("mkfs.ext4", "-q", "-F", image); err != nil {
		return nil, err
	}
	return d, d.mount()
}

func (d *Disk) mount() error { return d.host.run("mount", "-t", "ext4", "-o", "loop", d.image, d.dir) }

// Cut cuts the power. Data that were not synced are lost, and programs that use the disk get errors. The journal is not
// written any more.
//
// Cut first stops users, which are child processes, and waits until each of their threads has stopped. A sync that
// overlaps the shutdown of ext4 can succeed although its data are lost, and a broker would then confirm them.
func (d *Disk) Cut(users ...*os.Process) error {
	for _, p := range users {
		p.Signal(unix.SIGSTOP) // fails only if p has ended
		for unix.Waitid(unix.P_PID, p.Pid, nil, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
		}
	}
	return d.host.Do(func() error {
		f, err := os.Open(d.dir)
		if err != nil {
			return err
		}
		defer f.Close()
		const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
		if err := unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noLogFlush); err != nil {
			return fmt.Errorf("shut down %s: %w", d.dir, err)
		}
		return nil
	})
}

// Restore mounts the disk again after Cut, and replays its journal. No program may be using it.
func (d *Disk) Restore() error {
	if err := d.host.run("umount", d.dir); err != nil {
		return err
	}
	return d.mount()
}

// run executes a program on the host.
func (h *Host) run(name string, args ...string) error {
	return h.Do(func() error {
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", name, err, out)
		}
		return nil
	})
}
