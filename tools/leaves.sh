#!/bin/sh
# Deletes the protocols that the arguments name from a copy of this tree, and runs make test there. Run it in the root.
set -eu

copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
git clone -q . "$copy"
git diff --binary HEAD | git -C "$copy" apply --allow-empty --index
mkdir -p .cache
ln -s "$PWD/.cache" "$copy/.cache"

cd "$copy"
for protocol in "$@"; do
	git rm -qrf "internal/protocol/$protocol"
	for file in internal/protocol/all/all.go internal/config/all/all.go; do
		grep -v "/protocol/$protocol[/\"]" "$file" >"$file.new"
		mv "$file.new" "$file"
	done
done
echo "== without $*"
make test
