#!/bin/sh
# Runs after the files are removed. Even a purge keeps the data directory and the user that owns it, because the
# directory may hold the only copy of messages.
set -e

case "$1" in
  remove | purge | 0)
    if [ -d /run/systemd/system ]; then
      systemctl daemon-reload || true
    fi
    if [ -d /var/lib/warren ]; then
      echo "Warren's messages and definitions stay in /var/lib/warren. Delete that directory if nobody needs them."
    fi
    ;;
esac
