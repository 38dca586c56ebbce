package chart_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	reference "github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/match"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/partial"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/warrenmq/warren/internal/test/hosts"
	"github.com/warrenmq/warren/internal/test/wait"
)

const (
	apiAddress = "10.0.0.1"
	adminToken = "a-token-of-tests-only"
	namespace  = "shop"
)

const kubeconfig = `
apiVersion: v1
kind: Config
current-context: test
clusters: [{name: test, cluster: {server: "https://` + apiAddress + `", insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: ` + adminToken + `}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: ` + namespace + `}}]
`

// The namespace admits only pods with the strictest security profile.
const namespaceAndClass = `
apiVersion: v1
kind: Namespace
metadata: {name: ` + namespace + `, labels: {pod-security.kubernetes.io/enforce: restricted}}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
`

const localVolume = `
apiVersion: v1
kind: PersistentVolume
metadata: {name: %[1]s-%[2]d}
spec:
  storageClassName: local
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  local: {path: %[3]q}
  nodeAffinity:
    required: {nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%[1]s]}]]}
`

// A cluster is a Kubernetes: a host with the control plane and DNS, and three machines that run testdata/machine.sh.
type cluster struct {
	t        *testing.T
	dir      string
	host     *hosts.Host
	machines []*hosts.Host
	ended    chan error // gets the result of the first program that ends
}

func startCluster(t *testing.T) *cluster {
	if *kubernetes == "" {
		t.Skip("make chart runs this test")
	}
	network, err := hosts.NewNetwork()
	if err != nil {
		t.Fatal("this test needs root and network namespaces:", err)
	}
	c := &cluster{t: t, dir: t.TempDir(), ended: make(chan error, 1)}
	t.Cleanup(network.Close)
	c.host, err = network.Add("control-plane", apiAddress)
	must(t, err)
	for name, text := range map[string]string{
		"kubeconfig": kubeconfig,
		"tokens":     adminToken + ",admin,1,system:masters\n",
		"Corefile":   "cluster.local {\n errors\n kubernetes {\n kubeconfig kubeconfig test\n }\n}\n",
	} {
		must(t, os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600))
	}
	c.run("openssl genrsa -out key")
	c.start(c.host, "etcd", "etcd")
	c.start(c.host, "kube-apiserver", `kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=. \
		--advertise-address=`+apiAddress+` --secure-port=443 --service-cluster-ip-range=172.17.0.0/24 \
		--token-auth-file=tokens --authorization-mode=RBAC --kubelet-preferred-address-types=InternalIP \
		--service-account-issuer=https://kubernetes.default.svc \
		--service-account-key-file=key --service-account-signing-key-file=key`)
	c.untilOutput("kubectl get --raw /readyz", "ok")
	const common = " --kubeconfig=kubeconfig --leader-elect=false --secure-port=0"
	c.start(c.host, "kube-scheduler", "kube-scheduler"+common)
	c.start(c.host, "kube-controller-manager", "kube-controller-manager"+common+
		" --root-ca-file=apiserver.crt --flex-volume-plugin-dir=plugins")
	c.start(c.host, "coredns", "coredns")
	c.create(namespaceAndClass)

	c.writePauseImage()
	for n := range 3 {
		machine, err := network.Add(fmt.Sprint("machine-", n), fmt.Sprint("10.0.1.", n+1))
		must(t, err)
		c.machines = append(c.machines, machine)
		c.startMachine(n)
	}
	c.untilOutput(`kubectl get nodes --no-headers | grep -cw Ready`, "3")
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := c.try(c.host, `kubectl get pods -o wide; kubectl events --types=Warning
				kubectl logs -l app.kubernetes.io/instance=mq --all-containers --ignore-errors --prefix --tail=20`)
			t.Log(out)
		}
	})
	return c
}

// writePauseImage makes the image that holds a pod's namespaces, because the test has no registry: Warren's image, with
// sleep as its command.
func (c *cluster) writePauseImage() {
	t := c.t
	outer, err := layout.ImageIndexFromPath(*image)
	must(t, err)
	inner, err := partial.FindIndexes(outer, func(v1.Descriptor) bool { return true })
	must(t, err)
	images, err := partial.FindImages(inner[0], match.Platforms(v1.Platform{OS: "linux", Architecture: runtime.GOARCH}))
	must(t, err)
	pause, err := mutate.Config(images[0], v1.Config{Entrypoint: []string{"/bin/sleep", "infinity"}})
	must(t, err)
	must(t, tarball.WriteToFile(filepath.Join(c.dir, "pause.tar"), reference.MustParseReference("pause:latest"), pause))
}

func (c *cluster) startMachine(n int) {
	m := c.machines[n]
	for i := range 3 {
		folder := filepath.Join(c.dir, m.Name, fmt.Sprint("volume-", i))
		must(c.t, os.MkdirAll(folder, 0o755))
		c.create(fmt.Sprintf(localVolume, m.Name, i, folder))
		if i != n {
			c.runOn(m, fmt.Sprintf("ip route add 172.16.%d.0/24 via 10.0.1.%d", i, i+1))
		}
	}
	c.run(fmt.Sprintf("ip route add 172.16.%d.0/24 via %s", n, m.IP))

	cgroup := fmt.Sprint("warren-", os.Getpid(), "-", m.Name)
	c.t.Cleanup(func() {
		wait.UntilNil(c.t, "the end of "+m.Name, func() error { return removeCgroups(cgroup) })
	})
	c.start(m, m.Name, fmt.Sprintf(`env -C %s NUMBER=%d CGROUP=%s IMAGE=%q PAUSE="$PWD/pause.tar" "$HERE/machine.sh"`,
		m.Name, n, cgroup, *image))
}

// removeCgroups removes the control groups with this name, and those below them. It fails while they have processes.
func removeCgroups(name string) error {
	var groups []string
	filepath.WalkDir("/sys/fs/cgroup", func(path string, entry fs.DirEntry, err error) error { // others come and go
		if err == nil && entry.IsDir() && strings.Contains(path, name) {
			groups = append(groups, path)
		}
		return nil
	})
	for _, group := range slices.Backward(groups) {
		if err := os.Remove(group); err != nil {
			return err
		}
	}
	return nil
}

// command returns a script for bash. It runs in the cluster's folder, without the variables of a proxy. HERE is the
// folder testdata, and CHART the chart.
func (c *cluster) command(script string) *exec.Cmd {
	here, err := os.Getwd()
	must(c.t, err)
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir = c.dir
	cmd.Env = []string{
		"PATH=" + *kubernetes + ":/usr/sbin:/usr/bin:/sbin:/bin", "HOME=" + c.dir,
		"KUBECONFIG=" + filepath.Join(c.dir, "kubeconfig"),
		"HERE=" + filepath.Join(here, "testdata"), "CHART=" + filepath.Join(here, chart),
	}
	return cmd
}

// start starts a program that ends with the test. If the test fails, it shows the end of the program's output.
func (c *cluster) start(host *hosts.Host, name, program string) {
	t := c.t
	log, err := os.Create(filepath.Join(c.dir, name+".log"))
	must(t, err)
	defer log.Close()
	cmd := c.command("exec " + program)
	cmd.Stdout, cmd.Stderr = log, log
	must(t, host.Start(cmd))
	go func() { // ends with the process
		select {
		case c.ended <- fmt.Errorf("%s has ended: %v", name, cmd.Wait()):
		default:
		}
	}()
	t.Cleanup(func() {
		if text := read(t, log.Name()); t.Failed() {
			t.Logf("the output of %s ends with:\n%s", name, text[max(0, len(text)-2000):])
		}
		cmd.Process.Kill()
	})
}

// try runs a script on a host, and returns its standard output. An error includes the standard error too.
func (c *cluster) try(host *hosts.Host, script string) (string, error) {
	var out, problems bytes.Buffer
	cmd := c.command(script)
	cmd.Stdout, cmd.Stderr = &out, &problems
	err := host.Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, &out, &problems)
	}
	return strings.TrimSpace(out.String()), err
}

// runOn is try for a script that must succeed.
func (c *cluster) runOn(host *hosts.Host, script string) string {
	c.t.Helper()
	out, err := c.try(host, script)
	must(c.t, err)
	return out
}

// run is runOn for the host of the control plane.
func (c *cluster) run(script string) string {
	c.t.Helper()
	return c.runOn(c.host, script)
}

func (c *cluster) create(manifest string) {
	c.t.Helper()
	c.run("kubectl create -f - <<'end'\n" + manifest + "\nend")
}

// until waits until done returns nil. It ends the test if a program of Kubernetes has ended.
func (c *cluster) until(what string, done func() error) {
	c.t.Helper()
	var next time.Time
	var err error
	wait.UntilNil(c.t, what, func() error {
		if len(c.ended) > 0 {
			c.t.Fatal(<-c.ended)
		}
		if time.Now().After(next) { // so that the test leaves CPU time for the programs
			err = done()
			next = time.Now().Add(time.Second)
		}
		return err
	})
}

// untilOutput waits until a script succeeds and prints want.
func (c *cluster) untilOutput(script, want string) {
	c.t.Helper()
	c.until(script, func() error {
		got, err := c.try(c.host, script)
		if err == nil && got != want {
			return fmt.Errorf("it prints %q, want %q", got, want)
		}
		return err
	})
}
