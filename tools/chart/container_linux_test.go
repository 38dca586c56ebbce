package chart_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/warrenmq/warren/internal/test/hosts"
	"github.com/warrenmq/warren/internal/test/program"
)

// A pod is the part of a Pod that the test's kubelet reads.
type pod struct {
	Metadata struct{ Name, DeletionTimestamp string }
	Spec     struct {
		NodeName, ServiceAccountName string
		SecurityContext              struct{ RunAsUser, RunAsGroup, FSGroup uint32 }
		Containers                   [1]containerSpec
		Volumes                      []volume
	}
	Status struct{ Conditions []struct{ Message string } }
}

type containerSpec struct {
	Env []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef     struct{ FieldPath string }
			SecretKeyRef struct{ Name, Key string }
		}
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	ReadinessProbe, LivenessProbe probe
	Lifecycle                     struct {
		PreStop struct{ Exec struct{ Command []string } }
	}
	VolumeMounts []struct{ Name, MountPath string }
}

type probe struct{ HTTPGet struct{ Path, Port string } }

type volume struct {
	Name                  string
	ConfigMap             struct{ Name string }
	Secret                struct{ SecretName string }
	PersistentVolumeClaim struct{ ClaimName string }
	Projected             *struct{} // the service account's files
}

// A container is the broker of a pod, on a host of its own. It has the test build of the programs, with the paths and
// variables of the image. As with a read-only root file system, its user can write only to the volumes.
type container struct {
	pod   pod
	spec  containerSpec
	host  *hosts.Host
	env   []string
	cmd   *exec.Cmd
	ended chan error // gets the result of the process

	alive   bool       // the liveness probe has succeeded
	ready   bool       // as last reported to the API server
	stopped chan error // gets the result of stop; nil until the pod is deleted
}

func (k *kubelet) startContainer(p pod) *container {
	t := k.t
	host, err := k.network.Add(p.Metadata.Name, fmt.Sprint("10.1.0.", len(k.network.Hosts)))
	must(t, err)
	must(t, host.Own("/usr", "/var"))
	c := &container{pod: p, spec: p.Spec.Containers[0], host: host, ended: make(chan error, 1)}
	c.env = k.environment(p)

	// The volume on /tmp may hide the sources of the other mounts, so it comes last.
	var mounts, last [][2]string
	for _, m := range c.spec.VolumeMounts {
		i := slices.IndexFunc(p.Spec.Volumes, func(v volume) bool { return v.Name == m.Name })
		mount := [2]string{k.prepareVolume(p, p.Spec.Volumes[i]), m.MountPath}
		if m.MountPath == "/tmp" {
			last = append(last, mount)
		} else {
			mounts = append(mounts, mount)
		}
	}
	program.Mqctl.Path(t)
	mounts = append(mounts, [2]string{filepath.Dir(program.Warren.Path(t)), "/usr/local/bin"})
	must(t, host.Do(func() error {
		err := errors.Join(
			os.WriteFile("/etc/hosts", []byte("127.0.0.1 localhost\n"+apiAddress+" kubernetes.default.svc\n"), 0o644),
			os.MkdirAll("/var/log/rabbitmq", 0o755))
		for _, m := range append(mounts, last...) {
			err = errors.Join(err, os.MkdirAll(m[1], 0o755), syscall.Mount(m[0], m[1], "", syscall.MS_BIND, ""))
		}
		return err
	}))

	c.cmd = c.command("/usr/local/bin/warren")
	c.cmd.Args[0] = "rabbitmq-server"
	startLogged(t, host, p.Metadata.Name, c.cmd)
	go func() { c.ended <- c.cmd.Wait() }() // ends with the process
	t.Cleanup(func() { c.cmd.Process.Kill() })
	return c
}

// environment returns the variables of the image and of the pod.
func (k *kubelet) environment(p pod) []string {
	env := []string{
		"PATH=/usr/local/bin:/usr/bin:/bin", "HOME=/var/lib/rabbitmq", "RABBITMQ_DATA_DIR=/var/lib/rabbitmq",
	}
	var earlier []string
	for _, v := range p.Spec.Containers[0].Env {
		value := strings.NewReplacer(earlier...).Replace(v.Value)
		if ref := v.ValueFrom.SecretKeyRef; ref.Name != "" {
			value = string(k.secret(ref.Name)[ref.Key])
		} else if v.ValueFrom.FieldRef.FieldPath == "metadata.name" {
			value = p.Metadata.Name
		}
		env = append(env, v.Name+"="+value)
		earlier = append(earlier, "$("+v.Name+")", value)
	}
	return env
}

// prepareVolume returns a folder with the content of a volume.
func (k *kubelet) prepareVolume(p pod, v volume) string {
	t := k.t
	dir := t.TempDir()
	files := map[string][]byte{}
	switch {
	case v.PersistentVolumeClaim.ClaimName != "":
		dir = k.file(v.PersistentVolumeClaim.ClaimName)
		must(t, os.MkdirAll(dir, 0o700))
	case v.Secret.SecretName != "":
		files = k.secret(v.Secret.SecretName)
	case v.ConfigMap.Name != "":
		var configMap struct{ Data map[string]string }
		k.call("GET", core+"/configmaps/"+v.ConfigMap.Name, "", &configMap)
		for name, text := range configMap.Data {
			files[name] = []byte(text)
		}
	case v.Projected != nil:
		var request struct{ Status struct{ Token string } }
		k.call("POST", core+"/serviceaccounts/"+p.Spec.ServiceAccountName+"/token", "{}", &request)
		files["token"], files["namespace"] = []byte(request.Status.Token), []byte(namespace)
		files["ca.crt"] = read(t, k.file("apiserver.crt"))
	}
	for name, data := range files {
		must(t, os.WriteFile(filepath.Join(dir, name), data, 0o644))
	}
	must(t, errors.Join(os.Chown(dir, 0, int(p.Spec.SecurityContext.FSGroup)), os.Chmod(dir, 0o770|os.ModeSetgid)))
	return dir
}

// command returns a command that runs in the container.
func (c *container) command(args ...string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Dir = c.env, "/"
	user := c.pod.Spec.SecurityContext
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user.RunAsUser, Gid: user.RunAsGroup}}
	return cmd
}

func (c *container) mqctl(args ...string) (string, error) {
	return output(c.host, c.command(append([]string{"/usr/local/bin/mqctl"}, args...)...))
}

// get requests a path from a port of the container, which has a name.
func (c *container) get(port, path string) error {
	for _, p := range c.spec.Ports {
		if p.Name != port {
			continue
		}
		transport := &http.Transport{DialContext: c.host.Dial, DisableKeepAlives: true}
		client := http.Client{Transport: transport, Timeout: time.Minute}
		response, err := client.Get(fmt.Sprintf("http://%s:%d%s", c.host.IP, p.ContainerPort, path))
		if err != nil {
			return err
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s answers %s", path, response.Status)
		}
		return nil
	}
	return fmt.Errorf("the container has no port %q", port)
}

func (c *container) probe(p probe) error { return c.get(p.HTTPGet.Port, p.HTTPGet.Path) }

// stop runs the preStop hook, and ends the process. It returns an error unless the hook has drained the node and the
// process has ended cleanly.
func (c *container) stop() error {
	var problems strings.Builder
	hook := c.command(c.spec.Lifecycle.PreStop.Exec.Command...)
	hook.Stderr = &problems
	_, err := output(c.host, hook)
	if problems.Len() > 0 { // the exit status is only that of the last command
		err = errors.Join(err, fmt.Errorf("the preStop hook reports: %s", &problems))
	}
	if c.probe(c.spec.ReadinessProbe) == nil {
		err = errors.Join(err, errors.New("the node is still ready after the preStop hook"))
	}
	return errors.Join(err, c.cmd.Process.Signal(syscall.SIGTERM), <-c.ended)
}
