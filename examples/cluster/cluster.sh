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
logged=() # the lines that each log has from earlier runs

stop() {
  trap - INT TERM EXIT
  [ ${#nodes[@]} = 0 ] || kill "${nodes[@]}" 2>/dev/null || true
  wait
  echo "All three have stopped."
}

# Another broker on one of the ports would answer in place of a node.
for i in 0 1 2; do
  for used in $((port + i)) $((port - 120 + i)) $((port + 10000 + i)) $((port + 20000 + i)); do
    if (exec 3<>"/dev/tcp/127.0.0.1/$used") 2>/dev/null; then
      echo "Port $used is in use. Stop the single broker ('make run') or the other cluster first," \
        "or choose other ports: PORT=$((port + 1000)) make cluster" >&2
      exit 1
    fi
  done
done

trap stop EXIT
trap 'exit 0' INT TERM

mkdir -p "$data"
[ -e "$data/secret" ] || (umask 077; head -c 24 /dev/urandom | base64 >"$data/secret")

for i in 0 1 2; do
  mkdir -p "$data/node$i"
  cat >"$data/node$i.conf" <<CONF
warren.node_name = node$i@localhost
warren.pid_file = $data/node$i.pid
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
  touch "$data/node$i.log"
  logged+=($(wc -l <"$data/node$i.log"))
  "$warren" --config "$data/node$i.conf" --data "$data/node$i" >>"$data/node$i.log" 2>&1 &
  nodes+=($!)
done

# A node waits for the others. So each round looks at all three processes.
for ((round = 1; ; round++)); do
  ready=0
  for i in 0 1 2; do
    if ! kill -0 "${nodes[i]}" 2>/dev/null; then
      echo "node$i does not start: $(tail -n 1 "$data/node$i.log")" >&2
      exit 1
    fi
    if awk -v old="${logged[i]}" 'NR > old && /Server startup complete/ { found = 1 } END { exit !found }' "$data/node$i.log"; then
      ready=$((ready + 1))
    fi
  done
  [ $ready = 3 ] && break
  [ $round = 100 ] && echo "$ready of the 3 nodes are ready. The logs $data/node*.log say what the others wait for."
  sleep 0.1
done

echo "Three nodes are one broker, and an operator policy puts every queue on all of them:"
for i in 0 1 2; do
  echo "  node$i  amqp://guest:guest@localhost:$((port + i))  rabbitmq-stream://guest:guest@localhost:$((port - 120 + i))"
  echo "         http://localhost:$((port + 10000 + i))/  process ${nodes[i]}, log $data/node$i.log"
done
[ "$data" = data/cluster ] && where= || where=" --data $data/node0"
echo "'${warren%warren}mqctl$where status' shows them. Kill one with 'kill -9': the others go on."
echo "To start a killed node again, for example node0, run this in another terminal, and stop it there:"
printf '  %q --config %q --data %q\n' "$warren" "$data/node0.conf" "$data/node0"
echo "Ctrl-C stops all three. Their data stay in $data."
wait 2>/dev/null # without bash's report of a killed node
