#!/bin/bash
# Becomes the command that the container is asked to run. RabbitMQ's programs run as its user.
set -e

if [[ $1 == rabbitmq* && $(id -u) == 0 ]]; then
  if [ "$1" = rabbitmq-server ]; then
    # Volumes may be somebody else's, and so may what commands have left there. A secret that is mounted there cannot change hands; that it can be read is enough.
    find /var/lib/rabbitmq ! -user rabbitmq -exec chown --no-dereference --silent rabbitmq {} + || true
  fi
  exec setpriv --reuid rabbitmq --regid rabbitmq --init-groups "$0" "$@"
fi

# RabbitMQ does not read these any more. One with a password would leave the broker with another than was meant.
retired=
for name in RABBITMQ_{DEFAULT_{PASS,USER}_FILE,VM_MEMORY_HIGH_WATERMARK,{,MANAGEMENT_}SSL_{CACERTFILE,CERTFILE,KEYFILE,DEPTH,VERIFY,FAIL_IF_NO_PEER_CERT}}; do
  if [ -n "${!name}" ]; then
    echo "error: $name is set but deprecated" >&2
    retired=yes
  fi
done
[ -z "$retired" ] || exit 1

exec "$@"
