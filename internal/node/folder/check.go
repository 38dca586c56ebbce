package folder

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
)

// Check reads the data folder of a stopped node, with the quarantined folders in it, and reports the damage. It
// writes only to the system's directory for temporary files. No node can start in the folder meanwhile. progress gets
// the bytes read and the bytes known so far. An error means that the check is incomplete.
func Check(dir string, progress func(done, total int64)) (*integrity.CheckReport, error) {
	dir = filepath.Clean(dir)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if !hasContents(dir) && !Exists(machine.OS.Disk, dir, LockFile) {
		return nil, fmt.Errorf("%s is not the data folder of a node", dir)
	}
	unlock, err := lockShared(dir)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if _, err := ReadableVersion(machine.OS.Disk, dir); err != nil {
		return nil, err
	}
	tempDir, err := os.MkdirTemp("", "warren-check-")
	if err != nil {
		return nil, fmt.Errorf("make a temporary folder: %w; name another place in TMPDIR", err)
	}
	defer os.RemoveAll(tempDir)

	c := folderCheck{root: dir, tempDir: tempDir, progress: progress}
	folders := []string{dir}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), formerPrefix) && e.IsDir() {
			folders = append(folders, filepath.Join(dir, e.Name()))
		}
	}
	for _, folder := range folders {
		if err := c.check(folder); err != nil {
			return nil, err
		}
	}
	return &c.report, nil
}

// hasContents reports whether a data folder has definitions or messages, or has had them. A reset leaves neither.
func hasContents(dir string) bool {
	self, _ := cluster.ReadIdentity(machine.OS.Disk, dir) // zero after an error
	return Exists(machine.OS.Disk, dir, consensus.Folder) || Exists(machine.OS.Disk, dir, "messages") ||
		self.Cluster != cluster.ID{}
}

// lockShared fails if a node uses the data folder, and keeps nodes out until unlock is called. It creates no file.
func lockShared(dir string) (unlock func() error, err error) {
	f, err := os.Open(filepath.Join(dir, LockFile))
	if errors.Is(err, fs.ErrNotExist) {
		return func() error { return nil }, nil
	} else if err != nil {
		return nil, err
	}
	// Other errors come from a file system without locks, on which no node can start.
	if syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) == syscall.EWOULDBLOCK {
		f.Close()
		return nil, fmt.Errorf("a node is running in %s: stop its process, "+
			"or check the running node with 'mqctl --data %[1]s verify'", dir)
	}
	return f.Close, nil
}

// A folderCheck is one call of Check.
type folderCheck struct {
	root, tempDir string
	progress      func(done, total int64)
	report        integrity.CheckReport
}

// check checks one data folder, without the quarantined folders in it.
func (c *folderCheck) check(dir string) error {
	if err := c.checkStateFiles(dir); err != nil || !hasContents(dir) {
		return err
	}
	switch fault, err := consensus.Check(dir, c.tempDir); {
	case err != nil:
		return err
	case fault == consensus.ErrNoIdentity:
		c.damaged(filepath.Join(dir, cluster.IdentityFile), fault.Error())
	case fault != nil:
		c.damaged(filepath.Join(dir, consensus.Folder), fault.Error())
	}
	return c.checkMessages(dir)
}

// finding returns a finding about the file at path.
func (c *folderCheck) finding(path, problem string) integrity.Finding {
	name, _ := filepath.Rel(c.root, path) // all paths begin with the root
	return integrity.Finding{File: name, Problem: problem}
}

func (c *folderCheck) damaged(path, problem string) {
	c.report.Damaged = append(c.report.Damaged, c.finding(path, problem))
}

func (c *folderCheck) checkStateFiles(dir string) error {
	faults := cluster.CheckIdentity(machine.OS.Disk, dir)
	maps.Copy(faults, cluster.CheckState[Membership](machine.OS.Disk, dir, MembershipFile))
	for _, name := range []string{DamageFile, ScrubFile, folderMoveFile} { // optional, and without checksums
		path := filepath.Join(dir, name)
		data, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(data, new(any))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			faults[path] = err
		}
	}
	for _, path := range slices.Sorted(maps.Keys(faults)) {
		switch err := faults[path]; {
		case errors.Is(err, fs.ErrPermission):
			return err
		case errors.Is(err, fs.ErrNotExist):
			c.damaged(path, "the file is missing")
		default:
			c.damaged(path, "the file is damaged")
		}
	}
	return nil
}

func (c *folderCheck) checkMessages(dir string) error {
	logDir, before := filepath.Join(dir, "messages"), c.report.Bytes
	audit, err := store.Audit(logDir, c.tempDir, StoreOptions(machine.OS), func(done, total int64) {
		c.progress(before+done, before+total)
	})
	if err != nil {
		return err
	}
	if audit.New {
		c.damaged(logDir, "the message log is missing")
		return nil
	}
	owners, err := c.readCatalog(CatalogFile(dir), audit.Messages)
	if err != nil {
		return err
	}
	for _, f := range audit.Faults {
		c.damaged(f.File, f.Err.Error())
	}
	for _, loss := range audit.Losses {
		c.lost(loss, owners[loss.Queue])
	}
	for _, path := range audit.Harmless {
		c.report.Warnings = append(c.report.Warnings, c.finding(path, "records that are no longer needed are damaged"))
	}
	c.report.Bytes += audit.Bytes
	c.report.Queues += len(audit.Messages)
	for _, n := range audit.Messages {
		c.report.Messages += n
	}
	return nil
}

// readCatalog checks the catalog at path, and returns its entries. messages has the logs that the catalog must name.
func (c *folderCheck) readCatalog(path string, messages map[uint64]int) (map[uint64]catalog.Entry, error) {
	owners, damagedLines, err := catalog.Read(machine.OS.Disk, path)
	unnamed := 0
	for log := range messages {
		if _, ok := owners[log]; !ok {
			unnamed++
		}
	}
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case errors.Is(err, fs.ErrPermission):
		return nil, err
	case damagedLines > 0 || err != nil && !missing:
		c.damaged(path, "the file is damaged")
	case unnamed > 0 && missing:
		c.damaged(path, "the file is missing")
	case unnamed > 0:
		c.damaged(path, fmt.Sprintf("the file lacks the names of %d of the queues with messages", unnamed))
	}
	return owners, nil
}

// lost reports the loss in the log that e describes.
func (c *folderCheck) lost(loss store.Loss, e catalog.Entry) {
	unit := "messages"
	if e.Owner.Kind == catalog.KindStream {
		unit = "chunks"
	}
	switch {
	case e.Owner == catalog.Owner{}:
		unit += fmt.Sprintf(" of log %d", loss.Queue)
	case e.State == catalog.Quarantined || e.State == catalog.Divergent:
		unit = "quarantined " + unit
	}
	add := func(messages int, problem string) {
		f, owner := c.finding(loss.File, problem), e.Owner.Subject()
		f.VHost, f.Queue, f.Exchange = owner.VHost, owner.Queue, owner.Exchange
		f.Messages, f.Inexact = messages, loss.Missing > 0
		c.report.Damaged = append(c.report.Damaged, f)
	}
	if loss.Missing > 0 {
		add(loss.Missing, "missing "+unit)
	}
	if loss.Unreadable > 0 {
		add(loss.Unreadable, "unreadable "+unit)
	}
	if loss.Metadata > 0 {
		add(0, "unreadable deduplication ids, progress or epochs")
	}
}
