#!/usr/bin/env bash
# Starts three nodes on this machine as one cluster, prints their addresses, and stops them when it is interrupted.
# Their data stay in ./data/cluster, or in the folder that is given, so that the next run continues with the same data.
# WARREN is the program; PORT is the first of three for AMQP, those for management and between nodes are 10000 and 20000 above,
# those for the stream protocol 120 below.
set -euo pipefail

warren=${WARREN:-bin/warren}
data=${1:-data/cluster}
port=${PORT:-5672}
nodes=()

stop() {
  trap - INT TERM EXIT
  [ ${#nodes[@]} = 0 ] || kill "${nodes[@]}" 2>/dev/null || true
  wait
  echo "All three have stopped."
}
trap stop EXIT
trap 'exit 0' INT TERM

mkdir -p "$data"
[ -e "$data/secret" ] || (umask 077; head -c 24 /dev/urandom | base64 >"$data/secret")

for i in 0 1 2; do
  mkdir -p "$data/node$i"
  cat >"$data/node$i.conf" <<CONF
warren.node_name = node$i@localhost
warren.cluster_secret = $(cat "$data/secret")
warren.cluster_listen = 127.0.0.1:$((port + 20000 + i))
cluster_formation.classic_config.nodes.0 = 127.0.0.1:$((port + 20000))
cluster_formation.classic_config.nodes.1 = 127.0.0.1:$((port + 20001))
cluster_formation.classic_config.nodes.2 = 127.0.0.1:$((port + 20002))

listeners.tcp.local = 127.0.0.1:$((port + i))
stream.listeners.tcp.local = 127.0.0.1:$((port - 120 + i))
management.tcp.ip = 127.0.0.1
management.tcp.port = $((port + 10000 + i))
warren.health.port = none
prometheus.tcp.port = none

# Every classic queue is on all nodes. So are streams, unless they are declared otherwise.
default_policies.operator.mirrored.apply_to = classic_queues
default_policies.operator.mirrored.classic_queues.ha_mode = all
CONF
  "$warren" --config "$data/node$i.conf" --data "$data/node$i" >>"$data/node$i.log" 2>&1 &
  nodes+=($!)
done

for i in 0 1 2; do
  until (exec 3<>"/dev/tcp/127.0.0.1/$((port + i))") 2>/dev/null; do
    kill -0 "${nodes[i]}" 2>/dev/null || { echo "node$i does not start:"; tail -n 3 "$data/node$i.log"; exit 1; }
    sleep 0.1
  done
done

echo "Three nodes are one broker, and every queue is on all of them:"
for i in 0 1 2; do
  echo "  node$i  amqp://guest:guest@localhost:$((port + i))  rabbitmq-stream://guest:guest@localhost:$((port - 120 + i))"
  echo "         http://localhost:$((port + 10000 + i))/  process ${nodes[i]}, log $data/node$i.log"
done
echo "'${warren%warren}mqctl --data $data/node0 cluster_status' shows them. Kill one with 'kill -9': the others go on."
echo "Ctrl-C stops all three. Their data stay in $data."
wait
