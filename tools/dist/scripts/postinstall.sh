#!/bin/sh
# Runs after the files are in place. dpkg passes "configure" and the previous version, if there was one. rpm passes the
# number of installed versions, which is 2 during an upgrade.
set -e

[ -e /var/lib/warren ] || install -d -m 700 -o warren -g warren /var/lib/warren

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi

case "$1:${2:-}" in
  configure: | 1:)
    # The first start creates the first user, and decides whether the node joins a cluster. So the settings come first.
    echo "Warren is installed, but not started. Review /etc/warren/warren.conf, and then run:"
    echo "  systemctl enable --now warren"
    ;;
  configure:* | [2-9]:)
    if [ -d /run/systemd/system ]; then
      # Debian's wrapper obeys policy-rc.d. A node that waits for its cluster must not hold up the package manager, and
      # systemd goes on with the restart after the timeout.
      timeout 60 "$(command -v deb-systemd-invoke || echo systemctl)" try-restart warren.service ||
        echo "Warren is not ready after its restart: see 'journalctl -u warren'." >&2
    fi
    ;;
esac
