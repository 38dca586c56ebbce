package crash

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster/kube"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/wait"
)

// operatorConf is the settings that RabbitMQ's cluster operator writes for three nodes, without the address of the API
// server.
const operatorConf = `queue_master_locator = min-masters
disk_free_limit.absolute = 2GB
cluster_partition_handling = pause_minority
cluster_formation.peer_discovery_backend = rabbit_peer_discovery_k8s
cluster_formation.k8s.address_type = hostname
cluster_formation.target_cluster_size_hint = 3
cluster_name = shop
`

// A set is a StatefulSet: its pods have addresses of their own on this machine, and use the same port.
type set struct {
	t      *testing.T
	server *kube.Server
	name   string
	conf   string
	env    func(pod string) []string
	port   string
	next   int // address
}

func newSet(t *testing.T, name, conf string, env func(pod string) []string) *set {
	_, port, _ := net.SplitHostPort(freeport.Addr())
	l, err := net.Listen("tcp", "127.0.0.2:"+port)
	if err != nil {
		t.Skip("needs the loopback address 127.0.0.2:", err)
	}
	l.Close()
	return &set{t, kube.New(t), name, conf, env, port, 1}
}

// operated returns the set that RabbitMQ's cluster operator creates.
func operated(t *testing.T) *set {
	return newSet(t, "rabbitmq-server", operatorConf, func(pod string) []string {
		suffix := "." + kube.Service + "." + kube.Namespace
		return []string{"K8S_SERVICE_NAME=" + kube.Service, "K8S_HOSTNAME_SUFFIX=" + suffix,
			"RABBITMQ_USE_LONGNAME=true", "RABBITMQ_NODENAME=rabbit@" + pod + suffix}
	})
}

func podName(n int) string {
	return fmt.Sprintf("rabbit@rabbitmq-server-%d.%s.%s", n, kube.Service, kube.Namespace)
}

// pod returns a node that starts as the image does in a pod.
func (s *set) pod(n int) *process {
	home := s.t.TempDir()
	p := newProcess(s.t, filepath.Join(home, "data"), "")
	server := filepath.Join(home, "rabbitmq-server")
	write := func(name, text string) error { return os.WriteFile(filepath.Join(home, name), []byte(text), 0o600) }
	if err := errors.Join(os.Symlink(p.bin, server), write(".erlang.cookie", "COOKIE"),
		write("enabled_plugins", "[rabbitmq_peer_discovery_k8s,rabbitmq_management].")); err != nil {
		s.t.Fatal(err)
	}
	p.bin = server
	p.env = append(s.env(fmt.Sprint(s.name, "-", n)), "HOME="+home, "RABBITMQ_CONFIG_BASE="+home,
		"RABBITMQ_MNESIA_BASE="+home, "RABBITMQ_LOG_BASE="+home)
	s.move(p, n)
	return p
}

// move assigns a new address to a pod that is not running.
func (s *set) move(p *process, n int) {
	ip := fmt.Sprint("127.0.0.", s.next)
	s.next++
	p.settings = s.conf + s.server.Settings() + "warren.cluster_listen = " + net.JoinHostPort(ip, s.port) + "\n"
	s.server.Run(fmt.Sprint(s.name, "-", n), ip, false)
}

// TestStatefulSet checks that three pods that start at the same time form one cluster, in which any pod may lose its
// disk, all may get new addresses, and further pods may join.
func TestStatefulSet(t *testing.T) {
	t.Parallel()
	set := operated(t)
	pods := []*process{set.pod(0), set.pod(1), set.pod(2)}
	startAll(pods)
	together := func(n int) {
		t.Helper()
		var want []string
		for i := range n {
			want = append(want, podName(i))
		}
		for _, p := range pods {
			wait.UntilNil(t, "one cluster", func() error {
				if disk, _, running := p.clusterStatus(); !slices.Equal(disk, want) || !slices.Equal(running, want) {
					return fmt.Errorf("disk nodes %v, running %v", disk, running)
				}
				return nil
			})
		}
	}
	together(3)
	pods[0].operate("set_policy", "ha", ".*", `{"ha-mode": "all", "ha-sync-mode": "automatic"}`)
	ch := pods[0].channel(pods[0].dial())
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	fill(t, ch, "q", 100, client.Publishing{DeliveryMode: client.Persistent})
	mirrored := func(p *process, copies int) {
		t.Helper()
		wait.UntilNil(t, "the queue's mirrors", func() error {
			out, err := p.mqctl("list_queues", "name", "messages", "synchronised_slave_pids", "--no-table-headers")
			if err != nil || !strings.HasPrefix(out, "q\t100\t") || strings.Count(out, "@") != copies-1 {
				return fmt.Errorf("%v: %s", err, out)
			}
			return nil
		})
	}
	mirrored(pods[1], 3)

	// The pod that founded the cluster loses its disk, and does not found another cluster.
	pods[0].kill()
	pods[0] = set.pod(0)
	pods[0].start()
	together(3)
	mirrored(pods[0], 3)

	// All pods restart at other addresses, which they get from Kubernetes alone.
	for _, p := range pods {
		p.stop()
	}
	for i, p := range pods {
		set.move(p, i)
	}
	startAll(pods)
	together(3)
	mirrored(pods[2], 3)

	pods = append(pods, set.pod(3))
	pods[3].start()
	together(4)
	mirrored(pods[3], 4)

	// The set is scaled down, and scaled up again with the old volume.
	pods[3].stop()
	pods[0].operate("forget_cluster_node", podName(3))
	pods[3].start()
	together(4)
	mirrored(pods[3], 4)
}

// TestPodsUnknown checks that a pod that cannot get the addresses of the others does not start alone.
func TestPodsUnknown(t *testing.T) {
	t.Parallel()
	set := operated(t)
	pod := set.pod(0)
	pod.settings += "cluster_formation.discovery_retry_limit = 2\ncluster_formation.discovery_retry_interval = 10\n"
	set.server.Fail(http.StatusForbidden)
	pod.exec()
	<-pod.exited
	if !strings.Contains(pod.log.String(), "needs a role that may get endpoints") || pod.status == nil {
		t.Errorf("it ends with %v, and does not say why", pod.status)
	}
	pod.cmd = nil

	// A StatefulSet that starts its pods one after the other has no second pod to wait for.
	set.server.Fail(0)
	pod.start()
}

// TestOtherPodMoves checks that a pod that has waited for another one for a long time does not found a cluster alone at
// the moment at which the other one gets a new address.
func TestOtherPodMoves(t *testing.T) {
	t.Parallel()
	set := operated(t)
	pod := set.pod(0)
	set.pod(1) // it does not answer
	const retries = 50
	pod.settings += fmt.Sprintf("cluster_formation.discovery_retry_limit = %d\n"+
		"cluster_formation.discovery_retry_interval = 10\n", retries)
	asks := func(more int) {
		t.Helper()
		before := set.server.Asked()
		wait.UntilNil(t, "questions to Kubernetes", func() error {
			if n := set.server.Asked() - before; n < more {
				return fmt.Errorf("there were %d", n)
			}
			return nil
		})
	}
	pod.exec()
	asks(retries + 2)
	set.server.End("rabbitmq-server-1")
	before := set.server.Asked()
	pod.await() // it starts alone in the end
	if n := set.server.Asked() - before; n < retries {
		t.Errorf("the pod is alone after %d looks, want %d", n, retries)
	}
}

// TestPodsNamedByAddress checks names that are made from addresses. While a pod is down, another one may get its
// address and thus its name: the first is not treated as lost.
func TestPodsNamedByAddress(t *testing.T) {
	t.Parallel()
	set := operated(t)
	named := func(n, address int) *process {
		p := set.pod(n)
		p.env = append(p.env, fmt.Sprint("RABBITMQ_NODENAME=rabbit@10.0.0.", address))
		return p
	}
	pods := []*process{named(0, 1), named(1, 2), named(2, 3)}
	startAll(pods)
	ch := pods[2].channel(pods[2].dial())
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	fill(t, ch, "q", 10, client.Publishing{DeliveryMode: client.Persistent})
	pods[2].stop()
	other := named(3, 3)
	other.exec()
	<-other.exited
	if !strings.Contains(other.log.String(), "the cluster has another node that is named rabbit@10.0.0.3") {
		t.Error("a pod with the name of another one does not say why it ends")
	}
	other.cmd = nil
	pods[2].start()
	wait.UntilNil(t, "the queue", func() error {
		return pods[2].shows("q\t10", "list_queues", "name", "messages", "--no-table-headers")
	})
}

// TestPodsWithShortNames checks the settings of docs/guides/clustering.md, with nodes that are named after their hosts.
func TestPodsWithShortNames(t *testing.T) {
	t.Parallel()
	const (
		replicas = 3
		settings = `cluster_formation.peer_discovery_backend = k8s
cluster_formation.k8s.service_name = rabbitmq-nodes
cluster_formation.target_cluster_size_hint = 3
`
	)
	set := newSet(t, "rabbitmq", settings, func(pod string) []string {
		return []string{"RABBITMQ_NODENAME=rabbit@" + pod, "RABBITMQ_ERLANG_COOKIE=a secret"}
	})
	var nodes []*process
	for n := replicas - 1; n >= 0; n-- { // the pods may appear in Kubernetes in any order
		nodes = append(nodes, set.pod(n))
		nodes[len(nodes)-1].exec()
	}
	for _, n := range nodes {
		n.await()
	}
	wait.UntilNil(t, "one cluster", func() error {
		if _, _, running := nodes[0].clusterStatus(); len(running) != replicas {
			return fmt.Errorf("%v run together", running)
		}
		return nil
	})
}
