package cluster

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/warrenmq/warren/internal/machine"
)

// A state file is a small JSON object in the data folder that no other node could restore, such as the identity. It
// has a checksum, a revision that grows with each write, and a backup. The intact copy with the higher revision counts.
//
// The backup is in the folder of the messages, so a node that has messages always knows whose they are.
const backupFolder = "messages"

// A state file begins with the checksum of all that follows it. Earlier versions wrote no checksum and no revision.
const (
	checksumFormat = `{"checksum":"%08x",`
	checksumSize   = len(`{"checksum":"00000000",`)
)

// A stateCopy is one of the two copies of a state file.
type stateCopy struct {
	name     string
	data     []byte
	revision uint64
	err      error // why the copy is unusable
}

// readCopy reads and checks one copy. A copy without a checksum must have no fields but those of a T.
func readCopy[T any](disk machine.Disk, name string) stateCopy {
	c := stateCopy{name: name}
	c.data, c.err = disk.ReadFile(name)
	if c.err != nil {
		return c
	}
	if len(c.data) > checksumSize && bytes.Equal(c.data, withChecksum(c.data[checksumSize:])) {
		var head struct{ Revision uint64 }
		c.err = json.Unmarshal(c.data, &head)
		c.revision = head.Revision
		return c
	}
	strict := json.NewDecoder(bytes.NewReader(c.data))
	strict.DisallowUnknownFields()
	if strict.Decode(new(T)) != nil {
		c.err = fmt.Errorf("%s is damaged", name)
	}
	return c
}

func withChecksum(rest []byte) []byte {
	return append(fmt.Appendf(nil, checksumFormat, crc32.ChecksumIEEE(rest)), rest...)
}

// readCopies returns both copies of a state file, the better copy first.
func readCopies[T any](disk machine.Disk, dir, name string) (better, other stateCopy) {
	file := readCopy[T](disk, filepath.Join(dir, name))
	backup := readCopy[T](disk, filepath.Join(dir, backupFolder, name))
	switch {
	case backup.err == nil && (file.err != nil || backup.revision > file.revision):
		return backup, file
	case errors.Is(file.err, fs.ErrNotExist):
		return backup, file // a damaged backup shows that there was a file
	}
	return file, backup
}

// ReadState reads a state file of a data folder. The error wraps fs.ErrNotExist if there is no copy at all.
func ReadState[T any](disk machine.Disk, dir, name string) (v T, err error) {
	c, _ := readCopies[T](disk, dir, name)
	if c.err != nil {
		return v, c.err
	}
	err = json.Unmarshal(c.data, &v)
	return v, err
}

// WriteState atomically replaces a state file, and then its backup. v must be a struct. Writes of one file must not
// overlap.
func WriteState[T any](disk machine.Disk, dir, name string, v T) error {
	fields, err := json.Marshal(v)
	if err != nil {
		return err
	}
	newest, _ := readCopies[T](disk, dir, name)
	rest := fmt.Appendf(nil, `"revision":%d`, newest.revision+1)
	if string(fields) != "{}" {
		rest = append(rest, ',')
	}
	data := withChecksum(append(append(rest, fields[1:]...), '\n'))
	if err := machine.WriteFile(disk, filepath.Join(dir, name), data); err != nil {
		return err
	}
	if err := machine.WriteFile(disk, filepath.Join(dir, backupFolder, name), data); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil // there are no messages yet; RepairState adds the backup later
}

// RepairState rewrites a state file if one of its copies is missing, damaged or outdated, and returns that fault. A
// missing backup is no fault, because the file may be older than the folder of the messages. If no copy is usable,
// RepairState does nothing, and ReadState reports the error.
func RepairState[T any](disk machine.Disk, dir, name string) (fault string, err error) {
	better, other := readCopies[T](disk, dir, name)
	if better.err != nil || better.revision > 0 && bytes.Equal(better.data, other.data) {
		return "", nil
	}
	var v T
	if err := json.Unmarshal(better.data, &v); err != nil {
		return "", err
	}
	if !errors.Is(other.err, fs.ErrNotExist) || other.name == filepath.Join(dir, name) {
		fault = cmp.Or(other.err, fmt.Errorf("%s is outdated", other.name)).Error()
	}
	return fault, WriteState(disk, dir, name, v)
}

// CheckState returns the faults of the copies of a state file, by path. A file without any copy has no faults. Neither
// has an outdated copy, because a crash can interrupt WriteState. As for RepairState, a missing backup is no fault.
func CheckState[T any](disk machine.Disk, dir, name string) map[string]error {
	file := readCopy[T](disk, filepath.Join(dir, name))
	backup := readCopy[T](disk, filepath.Join(dir, backupFolder, name))
	hasBackup := !errors.Is(backup.err, fs.ErrNotExist)
	faults := map[string]error{}
	if file.err != nil && (hasBackup || !errors.Is(file.err, fs.ErrNotExist)) {
		faults[file.name] = file.err
	}
	if backup.err != nil && hasBackup {
		faults[backup.name] = backup.err
	}
	return faults
}
