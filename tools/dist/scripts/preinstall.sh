#!/bin/sh
# Runs before dpkg or rpm unpacks the files. The settings file belongs to the group warren, so the group must exist.
set -e

getent group warren >/dev/null || groupadd --system warren
getent passwd warren >/dev/null ||
  useradd --system --gid warren --home-dir /var/lib/warren --no-create-home --shell /usr/sbin/nologin \
    --comment "Warren message broker" warren
