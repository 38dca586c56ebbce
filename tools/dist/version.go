package main

import (
	"regexp"
	"strings"
	"time"
)

// described matches what git describe prints after a tag: the version, a prerelease, and the commits since the tag.
var described = regexp.MustCompile(`^v?(\d+\.\d+\.\d+)(?:-(.+?))??(?:-(\d+-g[0-9a-f]+))?$`)

// packageVersion turns the output of git describe into a version that dpkg and rpm accept, and that both sort by age.
// For both, a tilde sorts before the end of a version, and a plus sign after it. A hyphen has another meaning.
func packageVersion(describe string, created time.Time) string {
	describe, dirty := strings.CutSuffix(describe, "-dirty")
	// Without a tag there is only the commit's hash, which has no order.
	version := "0.0.0~" + created.Format("20060102150405") + "." + describe
	if m := described.FindStringSubmatch(describe); m != nil {
		version = m[1]
		if prerelease := m[2]; prerelease != "" {
			version += "~" + prerelease
		}
		if commits := m[3]; commits != "" {
			version += "+" + commits
		}
	}
	if dirty {
		version += "+dirty"
	}
	return strings.ReplaceAll(version, "-", ".")
}
