package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// podman sets up the namespaces as a machine, so that the containers end with it. It disables control groups and sets
// lower limits than Podman's defaults, because neither is available everywhere.
const podman = `set -e
dir=$1; shift
for hidden in /run /dev/shm /var/lib; do mount -t tmpfs hidden $hidden; done
if mountpoint -q /sys/fs/cgroup/unified; then umount /sys/fs/cgroup/unified; fi # crun refuses to have both versions
ip link set lo up
cat > "$dir/containers.conf" <<end
[containers]
cgroups = "disabled"
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "crun"
[network]
network_config_dir = "$dir/networks"
end
cat > "$dir/storage.conf" <<end
[storage]
driver = "overlay"
graphroot = "$dir/storage"
runroot = "/run/storage"
end
export HOME=$dir CONTAINERS_CONF=$dir/containers.conf CONTAINERS_STORAGE_CONF=$dir/storage.conf
"$@"
exit # the shell stays until then, to take leave of what containers leave behind`

// testTestcontainers checks that Testcontainers' own module for RabbitMQ starts the image, waits for it and configures
// it, with Podman as the engine.
func testTestcontainers(t *testing.T, layout string, box *container) {
	for _, program := range []string{"podman", "crun", "javac", "mvn"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("needs Podman and Java: apt-get install podman crun iptables default-jdk maven: %v", err)
		}
	}
	dir := t.TempDir()
	inside := func(script string, args ...string) (string, error) {
		args = append([]string{"--mount", "--net", "--ipc", "--pid", "--mount-proc", "--fork", "--kill-child",
			"bash", "-c", podman, "podman", dir, "bash", "-ec", script, "script"}, args...)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		out, err := exec.CommandContext(ctx, "unshare", args...).CombinedOutput()
		return string(out), err
	}
	if out, err := inside(`podman run --rm --rootfs "$1" true`, box.root); err != nil {
		t.Skipf("needs a machine on which Podman can run containers: %v\n%s", err, out)
	}
	client, err := filepath.Abs("testdata/clients/testcontainers")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := inside(`ln -s "$1" /run/image # as Podman makes a name of the path: no capital letters
podman tag "$(podman pull -q oci:/run/image)" warren
podman system service --time=0 unix:///run/docker &
until [ -S /run/docker ]; do sleep 0.1; done
export DOCKER_HOST=unix:///run/docker TESTCONTAINERS_RYUK_DISABLED=true TESTCONTAINERS_CHECKS_DISABLE=true
java -Duser.home="$HOME" -cp "$2/*" "$3/Containers.java" localhost/warren:latest`,
		layout, module(t, client), client); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// module returns the folder with the libraries of a Java client, in the versions of its pom.xml. They are downloaded
// once.
func module(t *testing.T, client string) string {
	pom, err := os.ReadFile(filepath.Join(client, "pom.xml"))
	if err != nil {
		t.Fatal(err)
	}
	dir, err := filepath.Abs(filepath.Join(".cache", "image", fmt.Sprintf("testcontainers-%.8x", sha256.Sum256(pom))))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	fetched, err := os.MkdirTemp(filepath.Dir(dir), "testcontainers-part-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(fetched)
	var failures []string
	for range 3 { // the network may fail or hang for a moment
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		err := run(exec.CommandContext(ctx, "mvn", "--quiet", "--batch-mode",
			"--file", filepath.Join(client, "pom.xml"),
			"dependency:copy-dependencies", "-DoverWriteReleases=true", "-DoutputDirectory="+fetched))
		cancel()
		if err == nil {
			if err := os.Rename(fetched, dir); err != nil {
				t.Fatal(err)
			}
			return dir
		}
		failures = append(failures, err.Error())
	}
	t.Fatal(strings.Join(failures, "\n"))
	return ""
}
