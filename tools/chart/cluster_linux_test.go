package chart_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// A release is the chart, installed as mq.
type release struct {
	*cluster
	password string // of the first installation
}

const (
	localImage = "image.repository=warren,image.tag=latest"
	name       = "mq-warren"
	upgrade    = `helm upgrade mq "$CHART" --reuse-values `
	mqctl      = "kubectl exec " + name + "-0 -- mqctl "
	pods       = "kubectl get pods -l app.kubernetes.io/name=warren "
	restarts   = pods + "-o jsonpath='{..containerStatuses[0].restartCount}'"
	password   = "kubectl get secret " + name + " -o jsonpath='{.data.password}' | base64 -d"
)

// TestChart follows a release from its installation to its removal and a second installation. A publisher runs during
// each disturbance, and all its confirmed messages must be in the queue afterwards.
func TestChart(t *testing.T) {
	r := &release{cluster: startCluster(t)}
	step := func(what string, do func()) {
		began := time.Now()
		do()
		t.Logf("%s: %v", what, time.Since(began).Round(time.Second))
	}
	disturb := func(what string, do func()) {
		step(what, func() { r.findMessages("amqp", r.publishDuring(do)) })
	}
	step("values", r.checkValues)
	step("a single node", r.runSingleNode)
	step("installation", r.install)
	disturb("kill -9 and deletion of the queue's leader", r.kill)
	disturb("loss of the majority", r.loseMajority)
	disturb("rolling upgrade", r.upgrade)
	disturb("backup", r.backUp)
	disturb("drain of a machine", r.drainMachine)
	step("scaling", r.scaleBeyondMachines)
	step("second installation, with TLS", r.reinstallWithTLS)
	step("renewal of the certificate", r.renewCertificate)
}

func (r *release) checkValues() {
	r.run(`helm lint --strict "$CHART"`)
	for value, want := range map[string]string{
		"replicas=-1": "/replicas", "replicaCount=3": "replicaCount", "antiAffinity.mode=hard": "/antiAffinity/mode",
	} {
		r.expectRefusal(`helm template mq "$CHART" --set `+value, want)
	}
}

func (r *release) expectRefusal(script, want string) {
	if out, err := r.try(r.host, "exec 2>&1; "+script); err == nil || !strings.Contains(out, want) {
		r.t.Fatalf("%s prints %.300s", script, out)
	}
}

// awaitReady waits until exactly n pods are ready.
func (r *release) awaitReady(n int) {
	r.untilOutput(pods+`--no-headers | awk '$2 == "1/1" && $3 == "Running" { n++ } END { print n + 0 }'`, fmt.Sprint(n))
}

// awaitCluster waits until three ready pods are running nodes of one cluster, and no node is in maintenance mode.
func (r *release) awaitCluster() {
	r.awaitReady(3)
	r.until("one cluster", func() error {
		out, err := r.try(r.host, mqctl+"cluster_status --formatter json")
		var status struct {
			Running     []string          `json:"running_nodes"`
			Maintenance map[string]string `json:"maintenance_status"`
		}
		if err := errors.Join(err, json.Unmarshal([]byte(out), &status)); err != nil {
			return err
		}
		for n := range 3 {
			if !slices.Contains(status.Running, nodeName(n)) ||
				status.Maintenance[nodeName(n)] != "not under maintenance" {
				return fmt.Errorf("the status is %+v", status)
			}
		}
		return nil
	})
}

func nodeName(n int) string { return fmt.Sprintf("rabbit@%s-%d.%[1]s-nodes.%[3]s", name, n, namespace) }

// podField returns a field of a pod, by its path in JSON.
func (r *release) podField(n int, path string) string {
	return r.run(fmt.Sprintf("kubectl get pod %s-%d -o jsonpath='{%s}'", name, n, path))
}

// runSingleNode runs another release, with one pod and a secret of the operator, and removes it.
func (r *release) runSingleNode() {
	r.run(`kubectl create secret generic own --from-literal={username=ann,password=s3cret,cookie=c}
		helm install warren "$CHART" --set=replicas=1,auth.existingSecret=own,` + localImage)
	r.awaitReady(1)
	r.run("kubectl exec warren-0 -- mqctl authenticate_user ann s3cret; helm uninstall warren")
	r.untilOutput(pods+"-o name", "")
}

func (r *release) install() {
	r.run(`helm install mq "$CHART" --set=protocols.mqtt=true,protocols.kafka=true,` +
		`protocols.rocketmq=true,` + localImage)
	r.password = r.run(password)
	r.awaitCluster()
	r.checkPorts(5672, 5552, 15672, 15692, 1883, 9092, 9876)
	// Kafka's and the stream protocol's clients connect to the host in a node's name.
	r.untilOutput("kubectl exec "+name+"-0 -- getent hosts "+strings.TrimPrefix(nodeName(1), "rabbit@")+
		" | cut -d ' ' -f 1", r.podField(1, ".status.podIP"))
}

// checkPorts checks that a pod listens on these ports for clients, and on no others.
func (r *release) checkPorts(open ...int) {
	ip := r.podField(0, ".status.podIP")
	for _, port := range append([]int{5672, 5552, 15672, 1883, 9092, 9876, 15674, 61613, 61614}, open...) {
		conn, err := r.host.Dial(context.Background(), "tcp", fmt.Sprint(ip, ":", port))
		if err == nil {
			conn.Close()
		}
		if (err == nil) != slices.Contains(open, port) {
			r.t.Errorf("a connection to port %d gives the error %v", port, err)
		}
	}
}

// kill ends a broker's process, which the kubelet starts again. Then it deletes the pod without a grace period, so that
// the node returns with another address.
func (r *release) kill() {
	lead := mqctl + "-q transfer_leadership orders " + nodeName(1) + " >/dev/null"
	r.untilOutput(lead, "")
	container := strings.TrimPrefix(r.podField(1, ".status.containerStatuses[0].containerID"), "containerd://")
	r.run(fmt.Sprintf("ctr -a %s/containerd.sock -n k8s.io tasks kill -s KILL %s",
		r.podField(1, ".spec.nodeName"), container))
	r.untilOutput(restarts, "0 1 0")
	r.awaitCluster()

	r.untilOutput(lead, "")
	r.run("kubectl delete pod " + name + "-1 --force --grace-period=0")
	r.awaitCluster()
}

// loseMajority checks that pods without a majority are not ready, but pass the liveness probe.
func (r *release) loseMajority() {
	for _, m := range r.machines {
		r.runOn(m, "nft 'table ip cut { chain c { type filter hook forward priority 0; th dport 25672 drop; }; }'")
	}
	r.awaitReady(0)
	r.run("kubectl get --raw /api/v1/namespaces/" + namespace + "/pods/" + name + "-0:15673/proxy" +
		r.podField(0, ".spec.containers[0].livenessProbe.httpGet.path"))
	for _, m := range r.machines {
		r.runOn(m, "nft delete table ip cut")
	}
	r.awaitCluster()
}

// upgrade changes the image's tag and a setting, and enables backups.
func (r *release) upgrade() {
	r.create(`{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
		"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}`)
	// The last pod of the uninstallation will wait in vain for other nodes, hence the short limit.
	r.run(upgrade + `--set='image.tag=next,config=heartbeat = 7,shutdown.syncTimeoutSeconds=20' \
			--set=backup.enabled=true,backup.existingClaim=backups
		kubectl rollout status statefulset/` + name + " --timeout=5m")
	r.awaitCluster()
	r.untilOutput(restarts, "0 0 0")
	r.untilOutput(password, r.password)
	r.untilOutput("kubectl get events --field-selector=reason=FailedPreStopHook -o name", "")
	for n := range 3 { // only a node whose drain has ended can lead a queue
		r.untilOutput(mqctl+"-q transfer_leadership orders "+nodeName(n)+" >/dev/null", "")
	}
	conn, _, err := r.connect(r.url("amqp"))
	must(r.t, err)
	defer conn.Close()
	if conn.Config.Heartbeat != 7*time.Second {
		r.t.Errorf("the heartbeat is %v", conn.Config.Heartbeat)
	}
}

// backUp runs the job of the CronJob.
func (r *release) backUp() {
	r.run("kubectl create job backup --from=cronjob/" + name + "-backup")
	r.run("kubectl wait job/backup --for=condition=Complete --timeout=5m")
	if log := r.run("kubectl logs job/backup -c backup"); !strings.Contains(log, "messages in 1 queue") {
		r.t.Errorf("the job's log is %s", log)
	}
	r.run("kubectl delete job backup")
}

// drainMachine checks that the disruption budget lets one pod go, and no second pod.
func (r *release) drainMachine() {
	first, second := r.podField(0, ".spec.nodeName"), r.podField(1, ".spec.nodeName")
	const drain = "kubectl drain --delete-emptydir-data "
	r.run(drain + first + " --timeout=5m")
	r.expectRefusal(drain+second+" --timeout=3s", "disruption budget")
	r.run("kubectl uncordon " + first + " " + second)
	r.awaitCluster()
}

// scaleBeyondMachines checks that a fourth pod finds no place on three machines, and that scaling restarts no pod.
func (r *release) scaleBeyondMachines() {
	const revision = "kubectl get statefulset " + name + " -o jsonpath='{.status.updateRevision}'"
	before := r.run(revision)
	r.run(upgrade + "--set=replicas=4")
	r.untilOutput("kubectl get pod "+name+"-3 -o jsonpath='{.status.conditions}' | grep -c anti-affinity", "1")
	if r.run(revision) != before {
		r.t.Error("scaling has begun a rolling update")
	}
}

// reinstallWithTLS checks that the volumes and the password outlive the release. The second installation uses the
// optional values, so that the API server validates their objects too. Its backup is encrypted.
func (r *release) reinstallWithTLS() {
	confirmed := r.publishDuring(func() {})
	r.run("helm uninstall mq")
	r.untilOutput(pods+"-o name", "")
	r.storeCertificate("first")
	r.run(`kubectl create secret generic backup-key --from-literal=key.txt=` + backupKey + `
		kubectl create -f "$HERE/servicemonitor-crd.json"
		kubectl wait -f "$HERE/servicemonitor-crd.json" --for=condition=Established
		rm -r machine-*/volume-*/` + name + ` # the backups without a key
		helm install mq "$CHART" --values="$HERE/options.yaml" \
			--set=backup.s3.url=,backup.s3.secretName=,backup.existingClaim=backups --set-json='backup.extraArgs=[]'`)
	r.untilOutput(password, r.password)
	r.awaitCluster()
	r.checkPorts(5671, 5551, 15671, 8883, 15679)
	r.backUp()
	r.findMessages("amqps", confirmed)
}

func (r *release) storeCertificate(commonName string) {
	r.run(`openssl req -x509 -newkey rsa:2048 -noenc -out tls.crt -keyout tls.key \
			-subj /CN=` + commonName + " -addext subjectAltName=DNS:" + name + `
		kubectl create secret tls certificate --cert tls.crt --key tls.key --dry-run=client -o yaml |
			kubectl apply -f -`)
}

// renewCertificate checks that a running node serves the certificate from a changed Secret.
func (r *release) renewCertificate() {
	r.storeCertificate("second")
	r.run("kubectl annotate pod " + name + "-0 renewed=yes") // so that the kubelet updates the volume at once
	ip := r.podField(0, ".status.podIP")
	r.untilOutput("openssl s_client -connect "+ip+":5671 | grep -c '^subject=.*second'", "1")
	r.untilOutput(restarts, "0 0 0")
}

// backupKey is an age identity for tests only.
const backupKey = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"
