package folder

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine"
)

// versionMark begins the name of an empty file in the data folder. The name ends with a cluster version. Only programs
// that support the highest of these versions may open the folder. Versions before 3 left no such file. Without contents
// the file cannot be damaged.
const versionMark = "version-"

// MarkVersion marks dir with a cluster version.
func MarkVersion(disk machine.Disk, dir string, version int) error {
	if err := machine.WriteFile(disk, filepath.Join(dir, versionMark+strconv.Itoa(version)), nil); err != nil {
		return fmt.Errorf("mark the data folder's version: %w", err)
	}
	return nil
}

// ReadableVersion returns the version of a data folder, 0 if it has no mark. A version that is too new is an error.
func ReadableVersion(disk machine.Disk, dir string) (last int, err error) {
	marks, err := versionMarks(disk, dir)
	for _, version := range marks {
		last = max(last, version)
	}
	if last > versions.Newest() {
		return last, fmt.Errorf("the data folder %s was used by a later version of Warren, and is unchanged: "+
			"it has cluster version %d, and this Warren supports only versions up to %d. Start the later release",
			dir, last, versions.Newest())
	}
	return last, err
}

// versionMarks returns the versions of a data folder's marks, by the names of the files.
func versionMarks(disk machine.Disk, dir string) (map[string]int, error) {
	marks := map[string]int{}
	files, err := disk.ReadDir(dir)
	for _, f := range files {
		number, isMark := strings.CutPrefix(f.Name(), versionMark)
		if version, err := strconv.Atoi(number); isMark && err == nil {
			marks[f.Name()] = version
		}
	}
	return marks, err
}

// HasVersion reports whether dir has the mark of a cluster version.
func HasVersion(disk machine.Disk, dir string, version int) bool {
	return Exists(disk, dir, versionMark+strconv.Itoa(version))
}
