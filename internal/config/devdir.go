package config

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
)

// DevDir returns the path of a link to the folder of this user's latest "warren dev", by which mqctl finds that broker
// from any folder. The link need not exist. The result is "" if the user has no home.
func DevDir(getenv func(string) string) string {
	if getenv("HOME") == "" {
		return ""
	}
	return filepath.Join(cmp.Or(getenv("XDG_STATE_HOME"), filepath.Join(getenv("HOME"), ".local/state")), "warren/dev")
}

// SetDevDir points the link of DevDir at dir.
func SetDevDir(getenv func(string) string, dir string) error {
	link := DevDir(getenv)
	if link == "" {
		return errors.New("HOME is not set")
	}
	dir, err := filepath.Abs(dir)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(link), 0o700)
	}
	if err != nil {
		return err
	}
	os.Remove(link) // if that fails, so does the next step
	return os.Symlink(dir, link)
}
