# Sourced by scripts that need a RabbitMQ 3.13.7 as the peer: installs it from conda-forge with micromamba in $dir, starts it on a free
# port of 127.0.0.1, and sets $port. The broker and $dir are removed when the script ends. $plugins and $settings may name plugins and a line of settings,
# and $version another version.
micromamba create -q -y -p "$dir/rabbitmq" -c conda-forge rabbitmq-server="${version:-3.13.7}" >/dev/null
port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
printf '%s\n' "listeners.tcp.1 = 127.0.0.1:$port" 'disk_free_limit.absolute = 1MB' "${settings:-}" >"$dir/rabbitmq.conf"
echo "[${plugins:-}]." >"$dir/plugins"
export ERL_EPMD_PORT=$((port - 1)) # its own, so that it can be ended too
"$dir/rabbitmq/bin/epmd" -daemon
until "$dir/rabbitmq/bin/epmd" -names >/dev/null 2>&1; do sleep 0.1; done
env PATH="$dir/rabbitmq/bin:$PATH" HOME="$dir" RABBITMQ_NODENAME=finding@localhost RABBITMQ_DIST_PORT=$((port - 2)) \
  RABBITMQ_MNESIA_BASE="$dir/data" RABBITMQ_LOG_BASE="$dir/log" RABBITMQ_CONFIG_FILE="$dir/rabbitmq.conf" \
  RABBITMQ_ENABLED_PLUGINS_FILE="$dir/plugins" setsid "$dir/rabbitmq/bin/rabbitmq-server" >"$dir/out" 2>&1 </dev/null &
server=$!
trap 'kill -- -$server || true; wait $server || true; "$dir/rabbitmq/bin/epmd" -kill >/dev/null || true; rm -rf "$dir"' EXIT
for _ in $(seq 600); do
  (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null && break
  kill -0 $server || { cat "$dir/out"; exit 1; }
  sleep 0.2
done
