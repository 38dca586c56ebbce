#!/bin/sh
# Prints the version of this source, in the format of git describe, without needing a tag. Run it in the root.
#
#   0.1.0                        the release: only CHANGELOG.md differs from the commit that it names
#   0.1.0-7-g0123456789ab        seven commits later
#   0.2.0-dev-90-g0123456789ab   CHANGELOG.md does not name this release yet; the history has 90 commits
#
# -dirty follows if files are changed. Without the history, the first heading of CHANGELOG.md decides.
release=$(sed -n 's/^const Release = "\(.*\)"$/\1/p' internal/cluster/versions/versions.go)
commit=$(sed -n "s/^## $release (.*, commit \([0-9a-f]*\))\$/\1/p" CHANGELOG.md)
head=$(git rev-parse --short=12 HEAD 2>/dev/null)
git diff --quiet HEAD 2>/dev/null || dirty=-dirty

if [ -z "$commit" ]; then
  echo "$release-dev${head:+-$(git rev-list --count HEAD)-g$head$dirty}"
elif ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
  grep -m 1 '^## ' CHANGELOG.md | grep -q "^## $release " && echo "$release" || echo "$release-0-g${head:-0}${head:+$dirty}"
elif git diff --quiet "$commit" -- . ':!CHANGELOG.md'; then
  echo "$release"
else
  echo "$release-$(git rev-list --count "$commit..HEAD")-g$head$dirty"
fi
