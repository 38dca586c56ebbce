package config

import (
	"cmp"
	"os"
	"path/filepath"
)

// DevLinks returns the folder in which each "warren dev" of this user keeps a link to its data, by which mqctl finds
// that broker from anywhere. The folder need not exist. The result is "" if the user has no home.
func DevLinks(getenv func(string) string) string {
	if getenv("HOME") == "" {
		return ""
	}
	return filepath.Join(cmp.Or(getenv("XDG_STATE_HOME"), filepath.Join(getenv("HOME"), ".local/state")), "warren/dev")
}

// DevDirs returns the folders at which these links point, by the names of the links. A killed broker leaves its link.
func DevDirs(getenv func(string) string) (dirs []string) {
	links, _ := os.ReadDir(DevLinks(getenv)) // an error means that there are none
	for _, link := range links {
		if dir, err := os.Readlink(filepath.Join(DevLinks(getenv), link.Name())); err == nil {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
