#!/bin/sh
# Runs before the files are removed, also during an upgrade. For a real removal dpkg passes "remove", and rpm passes 0.
set -e

case "$1" in
  remove | 0)
    if [ -d /run/systemd/system ]; then
      systemctl disable --now warren.service || true
    fi
    ;;
esac
