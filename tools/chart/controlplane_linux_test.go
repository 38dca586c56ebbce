package chart_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/hosts"
	"github.com/warrenmq/warren/internal/test/wait"
)

const (
	apiAddress = "10.0.0.1"
	adminToken = "a-token-of-tests-only"
	namespace  = "shop"
	core       = "/api/v1/namespaces/" + namespace
)

const kubeconfig = `
apiVersion: v1
kind: Config
current-context: test
clusters: [{name: test, cluster: {server: "https://` + apiAddress + `", insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: ` + adminToken + `}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: ` + namespace + `}}]
`

// A controlPlane is etcd, the API server, the controllers and the scheduler, on a host of their own.
type controlPlane struct {
	t        *testing.T
	network  *hosts.Network
	host     *hosts.Host
	dir      string
	client   *http.Client
	programs map[string]chan error // each gets the result of its process
}

// startControlPlane starts a Kubernetes with three machines, five volumes, and a namespace that admits only pods with
// the strictest security profile.
func startControlPlane(t *testing.T) *controlPlane {
	if *kubernetes == "" {
		t.Skip("make chart runs this test")
	}
	c := &controlPlane{t: t, dir: t.TempDir(), programs: map[string]chan error{}}
	var err error
	c.network, err = hosts.NewNetwork()
	if err != nil {
		t.Fatal("this test needs root and network namespaces:", err)
	}
	t.Cleanup(c.network.Close)
	c.host, err = c.network.Add("control-plane", apiAddress)
	must(t, err)
	transport := &http.Transport{DialContext: c.host.Dial, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	c.client = &http.Client{Transport: transport}
	must(t, os.WriteFile(c.file("kubeconfig"), []byte(kubeconfig), 0o600))
	must(t, os.WriteFile(c.file("tokens"), []byte(adminToken+",admin,1,system:masters\n"), 0o600))

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	der, err := x509.MarshalECPrivateKey(key)
	must(t, err)
	must(t, os.WriteFile(c.file("key"), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), 0o600))

	c.startProgram("etcd", "--data-dir", c.file("etcd"))
	c.startProgram("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir", c.dir,
		"--advertise-address", apiAddress, "--secure-port=443", "--service-cluster-ip-range=10.96.0.0/24",
		"--token-auth-file", c.file("tokens"), "--authorization-mode=RBAC",
		"--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file", c.file("key"), "--service-account-signing-key-file", c.file("key"),
		"--disable-admission-plugins=TaintNodesByCondition") // no kubelet reports that a machine is ready
	wait.UntilNil(t, "the API server", func() error { return c.try("GET", "/readyz", "", nil) })
	common := []string{"--kubeconfig", c.file("kubeconfig"), "--leader-elect=false", "--secure-port=0"}
	c.startProgram("kube-scheduler", common...)
	c.startProgram("kube-controller-manager", append(common,
		"--controllers=statefulset,endpoint,disruption,persistentvolume-binder,garbagecollector")...)

	c.call("POST", "/api/v1/namespaces", `{"metadata": {"name": "`+namespace+`",
		"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`, nil)
	for i := range 3 {
		c.call("POST", "/api/v1/nodes", fmt.Sprintf(`{
			"metadata": {"name": "machine-%d", "labels": {"kubernetes.io/hostname": "machine-%[1]d"}},
			"status": {"capacity": {"cpu": "8", "memory": "32Gi", "pods": "100"}}}`, i), nil)
	}
	for i := range 5 {
		c.call("POST", "/api/v1/persistentvolumes", fmt.Sprintf(`{"metadata": {"name": "volume-%d"}, "spec": {
			"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"],
			"hostPath": {"path": "/none"}}}`, i), nil)
	}
	return c
}

func (c *controlPlane) file(name string) string { return filepath.Join(c.dir, name) }

// startProgram starts a program of the control plane, which ends with the test.
func (c *controlPlane) startProgram(name string, args ...string) {
	cmd := exec.Command(filepath.Join(*kubernetes, name), args...)
	cmd.Env = []string{} // without the variables of a proxy
	startLogged(c.t, c.host, name, cmd)
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // ends with the process
	c.programs[name] = ended
	c.t.Cleanup(func() { cmd.Process.Kill() })
}

// startLogged starts a command on a host, and shows the end of its output if the test fails.
func startLogged(t *testing.T, host *hosts.Host, name string, cmd *exec.Cmd) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	must(t, host.Start(cmd))
	t.Cleanup(func() {
		if text := read(t, log.Name()); t.Failed() {
			t.Logf("the output of %s ends with:\n%s", name, text[max(0, len(text)-2000):])
		}
	})
}

// output runs a command on a host, and returns its output. The standard error is a part of that, unless cmd.Stderr is
// set. An error includes the output.
func output(host *hosts.Host, cmd *exec.Cmd) (string, error) {
	var out bytes.Buffer
	cmd.Stdout = &out
	if cmd.Stderr == nil {
		cmd.Stderr = &out
	}
	if err := host.Start(cmd); err != nil {
		return "", err
	}
	if err := cmd.Wait(); err != nil {
		return out.String(), fmt.Errorf("%s: %w\n%s", cmd, err, &out)
	}
	return out.String(), nil
}

func (c *controlPlane) helm(args ...string) (string, error) {
	cmd := exec.Command(filepath.Join(*kubernetes, "helm"), args...)
	cmd.Env = []string{"KUBECONFIG=" + c.file("kubeconfig"), "HOME=" + c.dir}
	return output(c.host, cmd)
}

func (c *controlPlane) mustHelm(args ...string) {
	c.t.Helper()
	_, err := c.helm(args...)
	must(c.t, err)
}

// try sends a request with a body in JSON to the API server, and decodes the response into result unless that is nil.
// It ends the test if a program of the control plane has ended.
func (c *controlPlane) try(method, path, body string, result any) error {
	for name, ended := range c.programs {
		if len(ended) > 0 {
			c.t.Fatalf("%s has ended: %v", name, <-ended)
		}
	}
	request, err := http.NewRequest(method, "https://"+apiAddress+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+adminToken)
	request.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		request.Header.Set("Content-Type", "application/strategic-merge-patch+json")
	}
	response, err := c.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	case result == nil:
		return nil
	}
	return json.Unmarshal(text, result)
}

// call is try for a request that must succeed.
func (c *controlPlane) call(method, path, body string, result any) {
	c.t.Helper()
	must(c.t, c.try(method, path, body, result))
}

func (c *controlPlane) secret(name string) map[string][]byte {
	var secret struct{ Data map[string][]byte }
	c.call("GET", core+"/secrets/"+name, "", &secret)
	return secret.Data
}
