#!/bin/bash
# Runs a machine of Kubernetes: containerd, the kubelet and kube-proxy. It ends when one of them ends.
# Start it in a network namespace of its own, and in an empty folder, which becomes the machine's disk.
# NUMBER (from 0), CGROUP (a new name), KUBECONFIG, IMAGE (an OCI layout) and PAUSE (an archive) must be set.
set -eu

# The machine gets a control group of its own, and sees nothing above it. When this script's process ends, all
# processes and mounts of the machine end too.
if [ $$ != 1 ]; then
  [ -d /sys/fs/cgroup/memory ] || { echo "This test needs control groups of version 1."; exit 1; }
  while IFS=: read -r _ controllers path; do
    [ -n "$controllers" ] || continue
    group=/sys/fs/cgroup/${controllers#name=}$path/$CGROUP
    mkdir "$group"
    if [ "$controllers" = cpuset ]; then
      cp "$group"/../cpuset.{cpus,mems} "$group"
    fi
    echo $$ >"$group/cgroup.procs"
  done <<<"$(cat /proc/self/cgroup)"
  exec unshare --cgroup --ipc --pid --mount-proc --fork --kill-child "$0"
fi
mount -t tmpfs empty /sys # a file system cannot be mounted directly on itself
mount -t sysfs -o ro sysfs /sys
mount -t tmpfs cgroups /sys/fs/cgroup
grep '^[1-9]' /proc/self/cgroup | while IFS=: read -r _ controllers _; do
  mount --mkdir -t cgroup -o "${controllers/name=/none,name=}" cgroup "/sys/fs/cgroup/${controllers#name=}"
done

# The kubelet sets parameters of the kernel that no namespace separates. It gets ordinary files in their place.
for name in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_max{keys,bytes}}; do
  echo 0 >"${name##*/}"
  mount --bind "${name##*/}" "/proc/sys/$name"
done
mount -t tmpfs run /run
for folder in /var/lib /var/log; do
  mkdir -p ".$folder"
  mount --bind ".$folder" $folder
done
mount --make-rshared /

echo 1 >/proc/sys/net/ipv4/ip_forward
ip route add default via 10.0.0.1 # kube-proxy sees only packets that have a route
mkdir cni
cat >cni/pods.conflist <<end
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp",
  "ipam": {"type": "host-local", "subnet": "172.16.$NUMBER.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
end

cat >containerd.toml <<end
version = 2
grpc.address = "$PWD/containerd.sock"
plugins."io.containerd.internal.v1.opt".path = "$PWD/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:latest"
restrict_oom_score_adj = true # a lower score needs CAP_SYS_RESOURCE, which root lacks in some sandboxes
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni"}
end
containerd --config containerd.toml --log-level warn &
export CONTAINERD_ADDRESS=$PWD/containerd.sock CONTAINERD_NAMESPACE=k8s.io
until [ -S containerd.sock ]; do sleep 0.1; done
tar -C "$IMAGE" -c . | ctr images import -
ctr images import "$PAUSE"
ctr images tag docker.io/library/warren:{latest,next}

cat >kubelet.yaml <<end
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$PWD/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.0.0.1]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
oomScoreAdj: 0
imageGCHighThresholdPercent: 100 # no registry would return an image
evictionHard: {nodefs.available: 100Mi}
volumePluginDir: $PWD/plugins
end
kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.0.1.$((NUMBER + 1))" &
kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode iptables --conntrack-max-per-core 0 --oom-score-adj 0 &
wait -n
