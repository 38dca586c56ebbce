package consensus

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/warrenmq/warren/internal/cluster/consensus/kv"
)

// Early builds kept definitions in two formats that this version does not read. A single node had a store with one
// record for each definition. A member of a cluster had its log in a bbolt file.

// converter names the last build that converts these formats.
const converter = "commit b6d9b95d"

// errObsolete returns the error for a data folder in one of these formats.
func errObsolete(dir string) error {
	return fmt.Errorf("the data folder %s is in a format that this version no longer reads: "+
		"start the Warren of %s on it once, which converts it, and then this version", dir, converter)
}

// checkNoBoltLog returns an error if the data folder has a member's log in a bbolt file.
func checkNoBoltLog(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, "consensus", "log.db")); err == nil {
		return errObsolete(dir)
	}
	return nil
}

// CheckFormat returns an error for the operator if the definitions in a data folder are too old for this version. It
// leaves the folder as it is, at the price of a temporary copy of the store. See kv.CheckSchema for a full disk.
func CheckFormat(dir string) error {
	if err := checkNoBoltLog(dir); err != nil {
		return err
	}
	err := kv.CheckSchema(filepath.Join(dir, Folder))
	if err == kv.ErrObsolete {
		return errObsolete(dir)
	}
	return err
}

// CheckFormatOfCopy is CheckFormat without any write to the data folder. The copy is among the temporary files.
func CheckFormatOfCopy(dir string) error {
	if err := checkNoBoltLog(dir); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, Folder)); err != nil {
		return nil // there are no definitions
	}
	temp, err := os.MkdirTemp("", "warren-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	store := filepath.Join(temp, Folder)
	err = os.CopyFS(store, os.DirFS(filepath.Join(dir, Folder)))
	if err == nil {
		err = kv.CheckSchema(store)
	}
	if err == kv.ErrObsolete {
		return errObsolete(dir)
	}
	return err
}
